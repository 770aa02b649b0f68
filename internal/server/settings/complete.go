package settings

import (
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// Complete checks the settings, and fills in those that depend on others. The function getenv has
// the variables with the secret and the password.
func (o *Options) Complete(flags *pflag.FlagSet, getenv func(name string) string) error {
	o.getenv = getenv
	o.noteSources(flags)
	if o.singleRedis {
		if mode := o.Policy.RedisMode; mode != "" && mode != policy.Single {
			return flagset.Usagef("--single-redis contradicts --redis-mode %s: leave one of them out", mode)
		}
		o.Policy.RedisMode, o.Sources.Given = policy.Single, append(o.Sources.Given, policy.RedisMode)
	}
	if !flags.Changed("bootstrap-expect") && len(o.Join) == 0 {
		o.BootstrapExpect = 1
	}
	o.Alone = o.BootstrapExpect == 1
	if o.NonVoter && (len(o.Join) == 0 || o.BootstrapExpect != 0) {
		return flagset.Usagef("--non-voter: a read replica can only join an existing cluster: it needs --join, and no --bootstrap-expect")
	}
	if o.Alone && len(o.Join) > 0 {
		return flagset.Usagef("--bootstrap-expect 1 contradicts --join: without its volume, the node would create a second cluster; " +
			"leave --bootstrap-expect out, and if there is no cluster yet, run \"raftcask cluster init --nodes 1\"")
	}
	if err := cluster.CheckZone(o.Zone); err != nil {
		return flagset.Usagef("--zone: %v", err)
	}
	o.Limits.Memory.Default = !flags.Changed("max-memory")
	if !flags.Changed("max-value-bytes") {
		o.Engine.MaxValueBytes = 0 // the node chooses when it knows its volume
	}
	if !flags.Changed("trailing-bytes") {
		o.Limits.TrailingBytes = min(o.Limits.TrailingBytes, o.Limits.SnapshotBytes/2)
	}
	if o.Limits.TrailingBytes > o.Limits.SnapshotBytes/2 {
		return flagset.Usagef("--trailing-bytes %s: must be at most half of --snapshot-bytes, %s", flagset.FormatSize(o.Limits.TrailingBytes), flagset.FormatSize(o.Limits.SnapshotBytes))
	}
	if err := o.checkEtcd(); err != nil {
		return err
	}
	if err := o.checkSentinel(); err != nil {
		return err
	}
	if o.DataDir == "" {
		return flagset.Usagef("--data: a directory is needed")
	}
	o.DataDir = Absolute(o.DataDir) // so that --check and the log show which directory is meant
	o.warnOfJoinPorts()
	if err := o.protect(); err != nil {
		return err
	}
	o.PrivateFiles = []string{o.Access.SecretFile, o.passwordFile, o.ClientTLS.Key, o.pki.Key}
	return o.readPassword()
}

// Absolute returns the path itself if the working directory is unknown. Unlike filepath.Abs, it
// finds the right ".." when a link has led to the working directory.
func Absolute(path string) string {
	dir, err := os.Getwd()
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// warnOfJoinPorts names the addresses in --join whose port has another purpose on this node.
func (o *Options) warnOfJoinPorts() {
	portOf := func(addr string) string {
		_, port, _ := net.SplitHostPort(addr) // the flags have checked it
		return port
	}
	purposes := map[string]string{portOf(o.Peer.Bind): "peer"}
	for purpose, list := range map[string]string{"Redis": o.Resp.Bind, "HTTP": o.HTTP.Bind} {
		for _, addr := range network.Split(list) {
			purposes[portOf(addr)] = purpose
		}
	}
	for _, addr := range o.Join {
		if port := portOf(addr); purposes[port] != "" && port != portOf(o.Gossip.Bind) {
			o.Warnf("--join %s: %s is this node's %s port, and join takes gossip addresses; this node's gossip port is %s", addr, port, purposes[port], portOf(o.Gossip.Bind))
		}
	}
}

// Warnf adds to Warnings.
func (o *Options) Warnf(format string, args ...any) {
	o.Warnings = append(o.Warnings, fmt.Sprintf(format, args...))
}
