// Package cli keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run the raftcask program, or use package client.
package cli

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/logging"
)

type (
	// Connection is deprecated with its package.
	Connection = cli.Connection
	// ExitCode is deprecated with its package.
	ExitCode = cli.ExitCode
	// Output is deprecated with its package.
	Output = cli.Output
	// PasswordFile is deprecated with its package.
	PasswordFile = cli.PasswordFile
	// Progress is deprecated with its package.
	Progress = cli.Progress
	// Result is deprecated with its package.
	Result = cli.Result
)

// Constants of cmd/internal/cli.
const (
	CheckFlag        = flagset.CheckFlag
	ConfigFlag       = flagset.ConfigFlag
	ExitDone         = cli.ExitDone
	ExitFailed       = cli.ExitFailed
	ExitUsage        = cli.ExitUsage
	JSON             = cli.JSON
	PasswordVariable = cli.PasswordVariable
	SecretVariable   = cli.SecretVariable
	Text             = cli.Text
)

// Variables of cmd/internal/cli.
var (
	ErrReported = cli.ErrReported
)

// Advertised forwards to the function of that name in internal/sys/flagset.
func Advertised(text *string) pflag.Value { return flagset.Advertised(text) }

// Choice forwards to the function of that name in internal/sys/flagset.
func Choice(text *string, choices ...string) pflag.Value { return flagset.Choice(text, choices...) }

// Count forwards to the function of that name in internal/sys/flagset.
func Count(n *int, least, most int) pflag.Value { return flagset.Count(n, least, most) }

// Daemon forwards to the function of that name in cmd/internal/cli.
func Daemon(run func(cmd *cobra.Command, stderr *logging.Queue) error) func(*cobra.Command, []string) error {
	return cli.Daemon(run)
}

// Duration forwards to the function of that name in internal/sys/flagset.
func Duration(d *time.Duration) pflag.Value { return flagset.Duration(d) }

// FormatSize forwards to the function of that name in internal/sys/flagset.
func FormatSize(n int64) string { return flagset.FormatSize(n) }

// Group forwards to the function of that name in cmd/internal/cli.
func Group(cmd *cobra.Command, subs ...*cobra.Command) *cobra.Command { return cli.Group(cmd, subs...) }

// HostPort forwards to the function of that name in internal/sys/flagset.
func HostPort(text *string) pflag.Value { return flagset.HostPort(text) }

// HostPorts forwards to the function of that name in internal/sys/flagset.
func HostPorts(list *[]string, given *bool) pflag.Value { return flagset.HostPorts(list, given) }

// HumanSize forwards to the function of that name in cmd/internal/cli.
func HumanSize(n int64) string { return cli.HumanSize(n) }

// IsTerminal forwards to the function of that name in cmd/internal/cli.
func IsTerminal(w io.Writer) bool { return cli.IsTerminal(w) }

// IsUsage forwards to the function of that name in cmd/internal/cli.
func IsUsage(err error) bool { return cli.IsUsage(err) }

// LoadSettings forwards to the function of that name in internal/sys/flagset.
func LoadSettings(flags *pflag.FlagSet, getenv func(string) (string, bool)) error {
	return flagset.LoadSettings(flags, getenv)
}

// LogLevel forwards to the function of that name in internal/sys/flagset.
func LogLevel(level *string) pflag.Value { return flagset.LogLevel(level) }

// Name forwards to the function of that name in internal/sys/flagset.
func Name(name *string) pflag.Value { return flagset.Name(name) }

// OptionalHostPort forwards to the function of that name in internal/sys/flagset.
func OptionalHostPort(text *string) pflag.Value { return flagset.OptionalHostPort(text) }

// Path forwards to the function of that name in internal/sys/flagset.
func Path(path *string) pflag.Value { return flagset.Path(path) }

// ReadSettings forwards to the function of that name in internal/sys/flagset.
func ReadSettings(flags *pflag.FlagSet, getenv func(string) (string, bool)) (emptyFile bool, err error) {
	return flagset.ReadSettings(flags, getenv)
}

// Run forwards to the function of that name in cmd/internal/cli.
func Run(ctx context.Context, root *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cli.Run(ctx, root, args, stdin, stdout, stderr)
}

// Say forwards to the function of that name in cmd/internal/cli.
func Say(w io.Writer, format string, args ...any) { cli.Say(w, format, args...) }

// ShowProgress forwards to the function of that name in cmd/internal/cli.
func ShowProgress(to io.Writer, text func() string) *Progress { return cli.ShowProgress(to, text) }

// Size forwards to the function of that name in internal/sys/flagset.
func Size[T int | int64](bytes *T, least, most int64) pflag.Value {
	return flagset.Size(bytes, least, most)
}

// Usagef forwards to the function of that name in cmd/internal/cli.
func Usagef(format string, args ...any) error { return cli.Usagef(format, args...) }
