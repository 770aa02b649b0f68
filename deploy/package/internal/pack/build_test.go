//go:build linux

package main

import (
	"os/exec"
	"testing"
)

// checkout copies what deploy/package/build reads, as a clone under umask 077 would have it. Stubs
// replace go and nfpm, so nothing is compiled.
const checkout = `umask 077
cp -R ../../../../{deploy,LICENSE,README.md,CHANGELOG.md} "$1"
cd "$1"
chmod -R u+w .
mkdir stubs out
cat > stubs/go <<'END'
#!/bin/sh
while [ $# -gt 0 ] && [ "$1" != -o ]; do shift; done
[ $# = 0 ] || { echo '#!/bin/sh' > "$2"; chmod +x "$2"; }
END
cat > stubs/nfpm <<'END'
#!/bin/sh
tar -cf "$5/raftcask_${PACKAGE_VERSION}_$GOARCH.$3" .
END
chmod +x stubs/*
release() { PATH=$PWD/stubs:$PATH bash deploy/package/build "$1" out "${2:-nfpm}" linux/amd64; }
`

func inCheckout(t *testing.T, script string) {
	t.Helper()
	out, err := exec.Command("bash", "-euxc", checkout+script, "bash", t.TempDir()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestEveryUserCanReadAReleaseFromAPrivateCheckout(t *testing.T) {
	inCheckout(t, `release v0.9.0
for file in out/*.{tar.gz,tgz,rpm}; do tar -tvf $file; done > listing
! grep -v '^.r..r..r' listing`)
}

func TestChecksumsOfACandidateHoldAfterGitHubRenamesTildes(t *testing.T) {
	inCheckout(t, `release v0.9.0-rc.1
cd out
test -e *.deb
sha256sum -c SHA256SUMS
! grep '~' SHA256SUMS`)
}

func TestReleaseNeitherDeletesNorListsOtherFiles(t *testing.T) {
	inCheckout(t, `release v0.8.0
tar -C out -xf out/*.tar.gz
touch out/raftcask-backup.tar.gz out/raftcask_v0.8.0.oci.tar.asc
release v0.9.0
test -e out/raftcask-backup.tar.gz
test ! -e out/raftcask-0.8.0.tgz
! grep -vF 0.9.0 out/SHA256SUMS`)
}

func TestFailedReleaseLeavesTheEarlierOneWhole(t *testing.T) {
	inCheckout(t, `release v0.8.0
if release v0.9.0 false; then exit 1; fi
cd out
sha256sum -c SHA256SUMS
! ls *0.9.0*`)
}
