package settings

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/api/etcd"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// minProgressInterval is that of etcd.
const minProgressInterval = 100 * time.Millisecond

// registerEtcd adds the flags of serve for etcd's API.
func (o *Options) registerEtcd(f *pflag.FlagSet) {
	e := &o.Etcd
	e.ProgressInterval = etcd.DefaultProgressInterval
	f.Var(flagset.Addresses(&e.Bind, flagset.OptionalHostPort), "etcd-addr", "where clients of etcd's API connect, by gRPC or JSON (default: nowhere; docs/from-etcd.md)")
	f.Var(flagset.Advertised(&e.Advertise), "etcd-advertise", "address of that port as clients reach it (default: --etcd-addr, or the host of the RESP port)")
	f.Var(flagset.Duration(&e.ProgressInterval), "etcd-progress-interval", "interval of progress notifications for idle watches of etcd's API that request them")
}

func (o *Options) checkEtcd() error {
	switch e := &o.Etcd; {
	case e.ProgressInterval < minProgressInterval:
		return flagset.Usagef("--etcd-progress-interval %v: must be at least %v", e.ProgressInterval, minProgressInterval)
	case e.Advertise != "" && e.Bind == "":
		return flagset.Usagef("--etcd-advertise needs --etcd-addr")
	}
	return nil
}
