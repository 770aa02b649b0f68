package serve

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/native"
)

// maxProbeBytes limits the header and the text of a probe's answer. A node sends far less.
const maxProbeBytes = 4 << 10

type healthOptions struct {
	addr, config string
	live         bool
	timeout      time.Duration
}

// NewHealth returns the command "health".
func NewHealth() *cobra.Command {
	o := healthOptions{timeout: 3 * time.Second}
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Ask whether the node on this machine is ready",
		Long: `Ask whether the node on this machine is ready (/readyz), for health checks of
containers. It needs no login and no certificate, and adds nothing to the audit
log. The exit code is 0 if the node is ready, 1 if it is not or does not answer,
and 2 for a mistake in the settings.

It finds the HTTP port as serve does: in --http-addr, RAFTCASK_HTTP_ADDR, or the
file that --config or RAFTCASK_CONFIG names. It uses TLS if the port does. It
sends no secret, so it does not verify the node's certificate.`,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), cmd.OutOrStdout()) },
	}
	f := cmd.Flags()
	f.Var(flagset.Addresses(&o.addr, flagset.HostPort), "http-addr", "the node's HTTP port (default: as for serve)")
	f.StringVar(&o.config, flagset.ConfigFlag, "", "YAML `file` with the settings of serve")
	f.BoolVar(&o.live, "live", false, "ask only whether the process is sound (/livez); it need not have a leader")
	f.Var(flagset.Duration(&o.timeout), "timeout", "how long to wait for the answer")
	return cmd
}

func (o healthOptions) run(ctx context.Context, stdout io.Writer) error {
	addr, err := o.address()
	if err != nil {
		return err
	}
	path, state := "/readyz", "ready"
	if o.live {
		path, state = "/livez", "live"
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	// TLS comes first, because a port with TLS logs a request without it, but not the reverse.
	status, text, err := probe(ctx, "https://"+addr+path)
	if errors.Is(err, http.ErrSchemeMismatch) {
		status, text, err = probe(ctx, "http://"+addr+path)
	}
	switch {
	case errors.Is(err, native.ErrRefused):
		return fmt.Errorf("not %s: nothing listens on %s: start the node, or name its HTTP port with --http-addr", state, addr)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("not %s: no answer from %s within %v: the node is starting or hangs, or this is not its HTTP port", state, addr, o.timeout)
	case err != nil:
		return fmt.Errorf("not %s: %w: is this the node's HTTP port?", state, err)
	case status == http.StatusServiceUnavailable:
		return fmt.Errorf("not %s: %s", state, strings.TrimPrefix(strings.TrimPrefix(text, "node: "), "not ok: "))
	case status != http.StatusOK || text != "ok":
		return fmt.Errorf("not %s: %s does not answer as a node does (HTTP status %d): name the node's HTTP port with --http-addr", state, addr, status)
	}
	_, err = fmt.Fprintln(stdout, state)
	return err
}

// address returns where this machine reaches the HTTP port that serve would open.
func (o healthOptions) address() (string, error) {
	addr := o.addr
	if addr == "" {
		var serve serveOptions
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		serve.Register(flags)
		if o.config != "" {
			if err := flags.Set(flagset.ConfigFlag, o.config); err != nil {
				return "", cli.Usagef("%v", err)
			}
		}
		if err := flagset.LoadSettings(flags, os.LookupEnv); err != nil {
			return "", err
		}
		addr = serve.HTTP.Bind
	}
	addr, _, _ = strings.Cut(addr, ",") // all addresses of a port give the same answer
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "0" {
		return "", cli.Usagef("--http-addr %s: needs the port on which the node listens", addr)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}

// probe returns the status and the printable text of the answer to a GET. It uses no proxy, and
// follows no redirect.
func probe(ctx context.Context, url string) (status int, text string, err error) {
	client := http.Client{
		Transport: &http.Transport{
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // a certificate rarely names 127.0.0.1
			DisableKeepAlives: true, MaxResponseHeaderBytes: maxProbeBytes,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	answer, err := client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = answer.Body.Close() }() // it was only read
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxProbeBytes))
	words := strings.FieldsFunc(string(body), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return answer.StatusCode, strings.Join(words, " "), err
}
