package settings

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/api/etcd"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// minProgressInterval is that of etcd.
const minProgressInterval = 100 * time.Millisecond

// registerEtcd adds the flags of serve for etcd's API.
func (o *Options) registerEtcd(f *pflag.FlagSet) {
	e := &o.Etcd
	e.ProgressInterval, e.History = etcd.DefaultProgressInterval, time.Hour
	e.MaxRequestBytes, e.MaxTxnOps = etcd.DefaultMaxRequestBytes, etcd.DefaultMaxTxnOps
	f.Var(flagset.Addresses(&e.Bind, flagset.OptionalHostPort), "etcd-addr", "where clients of etcd's API connect, by gRPC or JSON (default: nowhere; docs/from-etcd.md)")
	f.Var(flagset.Advertised(&e.Advertise), "etcd-advertise", "address of that port as clients reach it (default: --etcd-addr, or the host of the RESP port)")
	f.Var(flagset.Duration(&e.ProgressInterval), "etcd-progress-interval", "interval of progress notifications for idle watches of etcd's API that request them")
	f.Var(flagset.WaitTime(&e.History), "etcd-history", "how long old revisions of etcd's keys stay; 0 or forever: until a client compacts them; should be the same on all nodes")
	f.Var(flagset.Size(&e.MaxRequestBytes, 1, 32*mib), "etcd-max-request-bytes", "largest request of etcd's API; --max-value-bytes limits it too")
	f.Var(flagset.Count(&e.MaxTxnOps, 1, mvcc.MaxOperations/3), "etcd-max-txn-ops", "most comparisons, and operations in a branch, of one of etcd's transactions")
}

func (o *Options) checkEtcd() error {
	switch e := &o.Etcd; {
	case e.ProgressInterval < minProgressInterval:
		return flagset.Usagef("--etcd-progress-interval %v: must be at least %v", e.ProgressInterval, minProgressInterval)
	case e.History != 0 && e.History < time.Second:
		return flagset.Usagef("--etcd-history %v: must be at least 1s, or 0", e.History)
	case e.Advertise != "" && e.Bind == "":
		return flagset.Usagef("--etcd-advertise needs --etcd-addr")
	}
	return nil
}
