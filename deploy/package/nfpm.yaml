# The deb and rpm packages. The script build beside this file prepares the directory in which nfpm runs.
name: raftcask
arch: ${GOARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: database
maintainer: The raftcask authors
homepage: https://github.com/raftcask/raftcask
license: Apache-2.0
description: |
  Replicated key-value store with the protocols of Redis, etcd and Consul
  An OK means that a majority of the nodes has the write on disk.
rpm:
  buildhost: localhost
contents:
  - {src: raftcask, dst: /usr/bin/raftcask, file_info: {mode: 0755}}
  - {src: raftcask.service, dst: /usr/lib/systemd/system/raftcask.service}
  - {src: raftcask-backup.service, dst: /usr/lib/systemd/system/raftcask-backup.service}
  - {src: raftcask-backup.timer, dst: /usr/lib/systemd/system/raftcask-backup.timer}
  - {src: raftcask-backup-follow.service, dst: /usr/lib/systemd/system/raftcask-backup-follow.service}
  - {src: raftcask-restore.service, dst: /usr/lib/systemd/system/raftcask-restore.service}
  - {src: raftcask.sysusers, dst: /usr/lib/sysusers.d/raftcask.conf}
  - {type: dir, dst: /etc/raftcask, file_info: {mode: 0755}}
  - {src: raftcask.yaml, dst: /etc/raftcask/raftcask.yaml, type: config|noreplace, packager: rpm}
  - {src: raftcask-backup.env, dst: /etc/raftcask/backup.env, type: config|noreplace, file_info: {mode: 0600}, packager: rpm}
  # dpkg would stop an upgrade with a question whenever one of these changes. So postinstall copies them, where they are missing.
  - {src: raftcask.yaml, dst: /usr/share/raftcask/raftcask.yaml, packager: deb}
  - {src: raftcask-backup.env, dst: /usr/share/raftcask/backup.env, packager: deb}
  - {src: raftcask.1.gz, dst: /usr/share/man/man1/raftcask.1.gz}
  - {src: completions/raftcask.bash, dst: /usr/share/bash-completion/completions/raftcask}
  - {src: completions/raftcask.fish, dst: /usr/share/fish/vendor_completions.d/raftcask.fish}
  - {src: completions/raftcask.zsh, dst: /usr/share/zsh/vendor-completions/_raftcask, packager: deb}
  - {src: completions/raftcask.zsh, dst: /usr/share/zsh/site-functions/_raftcask, packager: rpm}
  - {src: LICENSE, dst: /usr/share/doc/raftcask/copyright, packager: deb}
  - {src: LICENSE, dst: /usr/share/licenses/raftcask/LICENSE, type: license, packager: rpm}
  - {src: THIRD_PARTY_LICENSES, dst: /usr/share/raftcask/THIRD_PARTY_LICENSES, packager: deb}
  - {src: THIRD_PARTY_LICENSES, dst: /usr/share/licenses/raftcask/THIRD_PARTY_LICENSES, type: license, packager: rpm}
scripts:
  postinstall: postinstall
  preremove: preremove
  postremove: postremove
