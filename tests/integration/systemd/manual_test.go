package systemd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// configure does steps 2 and 3 of the page on machine i, which counts from 1.
func configure(m *machine, i int) {
	m.t.Helper()
	m.must("cd /shared; [ -e secret ] || { " + block(m.t, "install.md", "raftcask secret > secret") + "}\n" + block(m.t, "install.md", "install -m 600 secret"))
	own := strings.NewReplacer("id: n1", fmt.Sprintf("id: n%d", i), "addr: 10.0.0.1", fmt.Sprintf("addr: 10.0.0.%d", i))
	m.set(own.Replace(block(m.t, "install.md", "id: n1")))
	m.env = []string{fmt.Sprintf("export RAFTCASK_ADDR=10.0.0.%d RAFTCASK_PASSWORD_FILE=/etc/raftcask/password", i)}
}

func each(all []*machine, script string) {
	all[0].t.Helper()
	for _, m := range all {
		m.must(script)
	}
}

// serve waits until each machine's node is ready, and checks the value that it has for "state".
func serve(all []*machine, value string) {
	all[0].t.Helper()
	for _, m := range all {
		m.await("raftcask health --config " + settings)
	}
	for _, m := range all {
		m.prints("raftcask get state --timeout 1m", value)
	}
	all[0].await("raftcask cluster status | grep 'can lose 1'")
}

func TestProceduresOfTheManualWorkUnderSystemd(t *testing.T) {
	all := bootMachines(t, 4)
	nodes, first := all[:3], all[0]
	page := func(text string) string { return block(t, "install.md", text) }
	each(all[:2], "dpkg -i /packages/new.deb")
	each(all[2:], "cd /packages/clone\n"+page("deploy/raftcask.service"))
	for i, m := range nodes {
		configure(m, i+1)
		m.must("systemctl enable --now raftcask")
	}
	first.must(page("raftcask cluster init") + "raftcask set state good --timeout 1m")
	serve(nodes, "good")
	empty := page("mktemp")

	t.Log("a restore")
	first.must("raftcask backup prod; raftcask set state spoiled")
	each(nodes, empty)
	first.must(page("raftcask restore prod"))
	each(nodes, "systemctl start raftcask")
	serve(nodes, "good")

	t.Log("a lost disk")
	nodes[1].must(empty + "systemctl start raftcask")
	first.await("raftcask cluster remove n2")
	serve(nodes, "good")

	t.Log("a lost quorum")
	first.must("raftcask set state survived")
	each(nodes[1:], empty)
	first.must(page("raftcask recover"))
	each(nodes, "systemctl start raftcask")
	serve(nodes, "survived")

	t.Log("a new secret, and a new machine")
	first.must("raftcask cluster rotate-secret; raftcask secret --data /var/lib/raftcask > /shared/secret")
	configure(all[3], 4)
	all[3].must("systemctl enable --now raftcask")
	first.await("raftcask cluster members | grep n4")
	first.must("raftcask cluster replace n3 n4")
	all[2].must("systemctl disable --now raftcask")
	nodes = []*machine{all[0], all[1], all[3]}
	each(nodes, "install -m 600 /shared/secret /etc/raftcask/")
	first.must("raftcask cluster rotate-secret") // although the nodes cannot read root's new files yet
	serve(nodes, "survived")

	t.Log("backups to a bucket")
	backUpAndRestoreByUnits(t, nodes)

	t.Log("TLS, with a rolling restart")
	certificate := strings.Replace(block(t, "first-cluster.md", "openssl req -x509"), "IP:127.0.0.1", "IP:10.0.0.1, IP:10.0.0.2, IP:10.0.0.4", 1)
	certificate = "cd /shared; export OPENSSL_CONF=/dev/null\n" + strings.Replace(certificate, "-addext", "-addext basicConstraints=critical,CA:TRUE -addext", 1)
	first.must(certificate)
	for _, m := range nodes {
		m.must("cd /shared\n" + block(t, "hardening.md", "cat >> /etc/raftcask/raftcask.yaml"))
		m.await("raftcask health --config " + settings)
		m.prints("raftcask get state --timeout 1m", "in the bucket")
	}
	for _, m := range nodes {
		m.env = append(m.env, "export RAFTCASK_TLS_CA=/shared/ca.crt")
	}
	first.must("cd /shared\n" + block(t, "hardening.md", "install -m 644 ca.crt"))
	first.await("(raftcask doctor || true) | grep -e --tls-optional")
	for _, m := range nodes {
		m.must(block(t, "configuration.md", "--check") + block(t, "hardening.md", "sed -i"))
		m.await("raftcask health --config " + settings)
	}
	serve(nodes, "in the bucket")

	first.must("systemctl start raftcask-backup")

	t.Log("a renewal")
	pid := first.must("systemctl show raftcask -P MainPID")
	first.must(certificate + page("systemctl reload"))
	first.await("curl -sf --cacert /shared/ca.crt https://10.0.0.1:8379/readyz")
	first.prints("systemctl show raftcask -P MainPID", pid)
}

func backUpAndRestoreByUnits(t *testing.T, nodes []*machine) {
	first := nodes[0]
	server, err := rig.S3Program()
	if err != nil {
		t.Fatal(err)
	}
	first.copyIn(server, "/var/versitygw")
	first.must(fmt.Sprintf(`mkdir -p /var/s3/backups
systemd-run /var/versitygw --port 127.0.0.1:9000 --access %s --secret %s --quiet posix /var/s3
age-keygen -o key.txt
cat >> /etc/raftcask/backup.env <<END
BUCKET=s3://backups/prod
AWS_ACCESS_KEY_ID=%[1]s
AWS_SECRET_ACCESS_KEY=%[2]s
AWS_REGION=us-east-1
HTTP_PROXY=http://127.0.0.1:9000
HTTPS_PROXY=http://127.0.0.1:9000
AWS_ENDPOINT_URL=http://127.0.0.1:9000
RAFTCASK_ADDR=10.0.0.1,10.0.0.2,10.0.0.4
BACKUP_FLAGS=--encrypt-to $(age-keygen -y key.txt)
END
sed -i 's/^#RESTORE_FLAGS/RESTORE_FLAGS/' /etc/raftcask/backup.env`, rig.S3AccessKey, rig.S3SecretKey))
	first.await("curl -s http://127.0.0.1:9000")
	first.must("systemctl start raftcask-backup")
	first.must(block(t, "install.md", "raftcask-backup-follow"))
	first.await("journalctl -u raftcask-backup-follow | grep 'following node'")
	first.must("date +@%s.%N > before; raftcask set state 'in the bucket'; systemctl stop raftcask-backup-follow; raftcask set state spoiled")
	each(nodes, block(t, "install.md", "mktemp"))
	// No moment outlasts its restore, wherever it was written.
	const emptied = "; rm -r /var/lib/raftcask/*"
	first.must(`install -m 600 key.txt /etc/raftcask/backup-key.txt; echo "THIS_RESTORE=--until $(cat before)" > /run/raftcask-restore.env
systemctl start raftcask-restore; test ! -e /run/raftcask-restore.env` + emptied)
	first.must(`sed -i "/^RESTORE_FLAGS/s/$/ --until $(cat before)/" /etc/raftcask/backup.env; systemctl start raftcask-restore` + emptied)
	first.must(`if systemctl start raftcask-restore; then exit 1; fi; sed -i '/^RESTORE_FLAGS/s/ --until.*//' /etc/raftcask/backup.env`)
	first.await("journalctl -u raftcask-restore | grep 'an earlier restore has used this --until'")
	first.must(block(t, "install.md", "systemctl start raftcask-restore"))
	each(nodes, "systemctl start raftcask")
	serve(nodes, "in the bucket")
}
