package systemd

import (
	"testing"
)

// bootNode returns a machine with a cluster of one node, whose key "state" is "good".
func bootNode(t *testing.T, deb string) *machine {
	m := bootMachines(t, 1)[0]
	m.env = []string{"export RAFTCASK_PASSWORD_FILE=/etc/raftcask/password"}
	m.must("dpkg -i /packages/" + deb + "; cd /etc/raftcask\n" + block(t, "install.md", "raftcask secret > secret"))
	m.set("id: n1\nresp-addr: 0.0.0.0:7379")
	m.must("systemctl start raftcask")
	m.await("raftcask cluster init --nodes 1")
	m.must("raftcask set state good --timeout 1m")
	return m
}

func (m *machine) restartsWith(value string) {
	m.t.Helper()
	m.must(block(m.t, "configuration.md", "--check") + "systemctl restart raftcask")
	m.prints("raftcask get state --timeout 1m", value)
}

func TestPackageUpgradeAsksNothingAndKeepsTheData(t *testing.T) {
	m := bootNode(t, "0.7.deb")
	m.must(`cd /etc/raftcask; OPENSSL_CONF=/dev/null openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=n1 -addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt
mkdir /etc/systemd/system/raftcask.service.d -p
printf '[Service]\nLoadCredential=tls.key:/etc/raftcask/tls.key\n' > /etc/systemd/system/raftcask.service.d/override.conf`)
	m.set("audit-log: /var/log/raftcask/audit.log\ntls-cert: /etc/raftcask/tls.crt\ntls-key: /run/credentials/raftcask.service/tls.key\nresp-advertise: 127.0.0.1:7379")
	m.env = append(m.env, "export RAFTCASK_TLS_CA=/etc/raftcask/tls.crt")
	before := m.must("cat " + settings)

	m.must("chown 1000:1000 /etc/raftcask/secret; dpkg -i /packages/new.deb") // as after scp and mv
	t.Log("a setting that 0.7 ignored")
	m.prints("cat "+settings, before)
	m.set("data: /var/ignored")
	m.refuses("data is in /var/lib/raftcask")
	m.must("sed -i /^data:/d " + settings)
	m.must(`cd /etc/systemd/system/raftcask.service.d; mkdir /var/disk
printf '[Service]\nBindPaths=/var/disk:/var/lib/private/raftcask\n' > disk.conf; systemctl daemon-reload`)
	m.refuses("no longer looks")
	m.must("rm /etc/systemd/system/raftcask.service.d/disk.conf; systemctl daemon-reload")
	m.restartsWith("good")
	m.prints("stat -c '%F %U' /var/lib/raftcask; ls /var/lib/private", "directory raftcask")
	m.must("raftcask set state upgraded")

	t.Log("data that was moved aside under 0.7 does not come back")
	m.must("dpkg -i /packages/0.7.deb; systemctl restart raftcask || true") // its unit moves the data, which 0.7 then refuses
	m.must("dpkg -i /packages/new.deb; systemctl stop raftcask; mv /var/lib/raftcask /var/lib/aside")
	m.must("systemctl start raftcask; raftcask cluster init --nodes 1; ! raftcask get state")

	m.must("dpkg --purge raftcask; test ! -e " + settings + "; test -e /etc/raftcask/secret; test -e /var/lib/raftcask/identity.json")
	m.must("! systemctl is-active raftcask")
}

func TestUnitRunsWhatTheSettingsSayOrFails(t *testing.T) {
	m := bootNode(t, "new.deb")
	m.must("systemd-analyze security raftcask --threshold 19")
	m.must("cp " + settings + " /root/good.yaml")

	for _, mistake := range []struct{ setting, why string }{
		{"max-memroy: 1GiB", "unknown key"},
		{"data: /var/elsewhere", "data is in /var/lib/raftcask"},
		{"data: /var/tmp/raftcask", "hides /var/tmp"},
		{"secret-file: /var/secret", "/var/secret"},
	} {
		m.must("install -m 600 /etc/raftcask/secret /var/secret")
		m.set(mistake.setting)
		m.refuses(mistake.why)
		m.must("cp /root/good.yaml " + settings)
	}
	m.set("resp-addr: 127.0.0.1:8379")
	m.restartFails("is in use")
	m.must("cp /root/good.yaml " + settings)

	t.Log("a disk of its own, which the boot has not mounted, over an old copy")
	m.must(`mkdir /var/device /disk; mv /var/lib/raftcask /var/device/data; chown -R root: /var/device
mkdir /disk/data; cp /var/device/data/identity.json /disk/data
echo '/var/device /disk none bind,noauto 0 0' > /etc/fstab; systemctl daemon-reload`)
	m.set("data: /disk/data\ninsecure: true\nplain-addr: unix:///run/raftcask/redis.sock")
	m.restartsWith("good")
	m.prints(`REDISCLI_AUTH=$(cat /etc/raftcask/password) redis-cli -s /run/raftcask/redis.sock get state`, "good")
	m.await("journalctl -u raftcask -p warning | grep -e --insecure")
	m.must("! journalctl -u raftcask -p warning | grep level=INFO")
	m.must(`mkdir -m 777 /var/open; ! nsenter -m -t $(systemctl show raftcask -P MainPID) touch /var/open/file`)

	t.Log("a disk on the usual directory")
	m.must("systemctl stop raftcask; mkdir /var/lib/raftcask; mount --bind /var/device/data /var/lib/raftcask; umount /disk; cp /root/good.yaml " + settings)
	m.restartsWith("good")

	t.Log("a start that takes longer than the unit's limit")
	m.must(`systemctl stop raftcask; mkdir -p /etc/systemd/system/raftcask.service.d
printf '[Service]\nTimeoutStartSec=10\n' > /etc/systemd/system/raftcask.service.d/short.conf; systemctl daemon-reload
cd /var/lib/raftcask/groups/0000; mv clock.json /root; mkfifo clock.json; systemctl start --no-block raftcask`)
	m.await("systemctl show raftcask -P StatusText | grep loading")
	m.must("sleep 12") // beyond the limit
	m.prints("systemctl show raftcask -p SubState -p NRestarts | sort", "NRestarts=0\nSubState=start")
	m.must("cd /var/lib/raftcask/groups/0000; exec 3> clock.json; cp -p /root/clock.json new; mv new clock.json; cat clock.json >&3")
	m.await("systemctl is-active raftcask")
	m.prints("raftcask get state --timeout 1m", "good")
}
