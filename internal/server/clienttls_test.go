package server

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/certs"
)

func TestClientsConnectWhileTheCertificateFilesHang(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		last := new(tls.Config)
		files := &clientTLS{fingerprintOf: func(...string) certs.Fingerprint {
			<-t.Context().Done()
			return certs.Fingerprint{}
		}}
		files.current.Store(&loadedTLS{config: last})
		began := time.Now()
		for range 100 {
			if files.latest() != last {
				t.Fatal("a client does not get the last certificate")
			}
		}
		if took := time.Since(began); took > fileWait {
			t.Errorf("the clients have waited for %v", took)
		}
	})
}
