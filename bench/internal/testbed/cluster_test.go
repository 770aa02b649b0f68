package testbed

import (
	"net"
	"strings"
	"testing"
)

func TestServerThatHasThePortAlreadyIsLeftAlone(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	taken := other.Addr().(*net.TCPAddr).Port
	for system, kind := range map[System]int{Raftcask: respPort, Etcd: etcdPort, Redis: respPort} {
		_, err := Start(t.Context(), Options{System: system, Bin: "false", Dir: t.TempDir(), Port: taken - kind})
		if err == nil || !strings.Contains(err.Error(), "choose other ports") {
			t.Errorf("system %d starts on a port that is taken: %v", system, err)
		}
	}
}
