package settings

import (
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// registerSentinel adds the flags of serve for clients of Redis Sentinel.
func (o *Options) registerSentinel(f *pflag.FlagSet) {
	s := &o.Sentinel
	f.Var(flagset.Addresses(&s.Bind, flagset.OptionalHostPort), "sentinel-addr", "where the node answers as a Redis Sentinel, usually on port 26379 (default: nowhere; docs/clients.md)")
	f.Var(flagset.Advertised(&s.Advertise), "sentinel-advertise", "address of that port as clients reach it (default: --sentinel-addr, or the host of the RESP port)")
}

func (o *Options) checkSentinel() error {
	if o.Sentinel.Advertise != "" && o.Sentinel.Bind == "" {
		return flagset.Usagef("--sentinel-advertise needs --sentinel-addr")
	}
	return nil
}
