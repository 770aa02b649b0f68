package settings

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

const maxSentinelNameBytes = 255

// registerSentinel adds the flags of serve for clients of Redis Sentinel.
func (o *Options) registerSentinel(f *pflag.FlagSet) {
	s := &o.Sentinel
	s.Name = server.DefaultSentinelName
	f.Var(flagset.Addresses(&s.Bind, flagset.OptionalHostPort), "sentinel-addr", "where the node answers as a Redis Sentinel, usually on port 26379 (default: nowhere; docs/clients.md)")
	f.Var(flagset.Advertised(&s.Advertise), "sentinel-advertise", "address of that port as clients reach it (default: --sentinel-addr, or the host of the RESP port)")
	f.Var(flagset.Name(&s.Name), "sentinel-name", "`name` of the master for clients of Redis Sentinel, of up to 255 characters; must be the same on all nodes")
}

func (o *Options) checkSentinel() error {
	// Spaces separate the fields of an event, and commas those of INFO.
	unfit := func(r rune) bool { return r < '!' || r > '~' || r == ',' }
	switch s := &o.Sentinel; {
	case s.Name == "" || len(s.Name) > maxSentinelNameBytes || strings.ContainsFunc(s.Name, unfit):
		return flagset.Usagef("--sentinel-name %.80q: give one name of 1 to %d ASCII characters, without spaces or commas", s.Name, maxSentinelNameBytes)
	case s.Advertise != "" && s.Bind == "":
		return flagset.Usagef("--sentinel-advertise needs --sentinel-addr")
	}
	return nil
}
