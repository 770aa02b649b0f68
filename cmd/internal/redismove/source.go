package redismove

// This file connects to the two sides, and gives them one interface.

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// IsURL reports whether an argument names a Redis server.
func IsURL(arg string) bool {
	scheme, _, found := strings.Cut(strings.ToLower(arg), "://")
	return found && (scheme == "redis" || scheme == "rediss")
}

// Flags say what a URL cannot, or should not, say about the source.
type Flags struct {
	password, ca, cert, key string

	sentinels                    []string // as typed
	noSentinels                  bool     // they are not asked
	masterName, sentinelPassword string
}

// Register adds the flags.
func (f *Flags) Register(set *pflag.FlagSet) {
	set.Var(flagset.Path(&f.password), "redis-password-file", "`file` with the password of the Redis server, instead of the one in its URL")
	set.Var(flagset.Path(&f.ca), "redis-tls-ca", "`file` with the authority that signed the certificate of the Redis server (default: those of the system)")
	set.Var(flagset.Path(&f.cert), "redis-tls-cert", "`file` with a client certificate for the Redis server")
	set.Var(flagset.Path(&f.key), "redis-tls-key", "`file` with the private key of that certificate")
	set.Func("redis-sentinel", "`addresses` of the Redis server's Sentinels, with commas between them, each as host:port or as a redis:// or rediss:// URL with the Sentinels' user; or none, to ask no Sentinel (default: those that announce themselves)", f.addSentinels)
	set.Var(flagset.Path(&f.sentinelPassword), "redis-sentinel-password-file", "`file` with the password of the Sentinels (default: none, or that of the Redis server)")
	set.Var(flagset.Name(&f.masterName), "redis-master-name", "`name` of the master, if the URL names a Sentinel that has several")
}

// addSentinels refuses nothing, because the error would repeat the text, and so a password.
func (f *Flags) addSentinels(text string) error {
	if text == "none" {
		f.noSentinels = true
	} else {
		f.sentinels = append(f.sentinels, strings.Split(text, ",")...)
	}
	return nil
}

// sentinelAccess is what the user has said about the Sentinels. They share a login and a scheme.
type sentinelAccess struct {
	addrs        []string
	scheme, user string // "" if they are not given
	password     renewable
	tls          *tls.Config
}

// add reads [redis[s]://][user[:password]@]host[:port].
func (a *sentinelAccess) add(text string) error {
	if !strings.Contains(text, "://") {
		text = "//" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" || u.Scheme != "" && !IsURL(text) {
		return errors.New("a Sentinel's address must be host:port, redis://user:password@host:port, or the same with rediss://")
	}
	password, _ := u.User.Password()
	for shared, given := range map[*string]string{&a.scheme: u.Scheme, &a.user: u.User.Username(), &a.password.first: password} {
		if given != "" && *shared != "" && given != *shared {
			return errors.New("all Sentinels must have the same scheme and login")
		}
		*shared = cmp.Or(given, *shared)
	}
	a.addrs = append(a.addrs, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "26379")))
	return nil
}

// source is a Redis server, or a Redis Cluster.
type source struct {
	options redis.Options // for the server of the URL
	named   bool          // the URL names the one database to work on
	nodes   []*node
	doubts  []error // why the nodes may not have all keys, or old ones

	password  renewable
	sentinels sentinelAccess
	given     string // the address in the URL, once connect has looked for the master
	// confirm returns an error if the master has been replaced since connect.
	confirm func(context.Context) error
}

// renewable is a password whose file may change. Redis closes no connection when a password
// changes, so a long import learns of it only at its next connection, which may be in the cut-over.
type renewable struct{ path, first string }

// latest returns what the file has now, or else what it had at first.
func (r renewable) latest() string {
	if r.path == "" || !cli.CanBeReadAgain(r.path) {
		return r.first
	}
	password, _ := input.ReadPassword(r.path, "") // the file may be in the middle of a change
	return cmp.Or(password.Text, r.first)
}

// parse reads redis://user:password@host:port/database. No error repeats the URL, which may have a
// password. As for redis-cli, a single word before the @ is the password, unless a file has one.
func (f *Flags) parse(text string) (*source, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, cli.Usagef("the URL must be redis://user:password@host:port/database, with special characters of the password as %%2F, %%23 and so on")
	}
	s := &source{options: redis.Options{Addr: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "6379")), Protocol: 2, DisableIdentity: true}}
	if path := strings.TrimPrefix(u.Path, "/"); path != "" {
		number, err := strconv.ParseUint(path, 10, 31)
		if err != nil {
			return nil, cli.Usagef("only the number of a database may follow the host in the URL")
		}
		s.named, s.options.DB = true, int(number)
	}
	login := input.Target{User: u.User.Username()}
	var password input.Password
	if f.password == "" {
		login.Password, _ = u.User.Password()
	} else if password, err = input.ReadPassword(f.password, ""); err != nil {
		return nil, cli.Usagef("--redis-password-file: %v", err)
	}
	s.options.Username, password = login.Login("", password)
	s.options.Password, s.password = password.Text, renewable{f.password, password.Text}
	user, latest := s.options.Username, s.password.latest
	s.options.CredentialsProvider = func() (string, string) { return user, latest() }
	for _, addr := range f.sentinels {
		if err := s.sentinels.add(strings.TrimSpace(addr)); err != nil {
			return nil, cli.Usagef("--redis-sentinel: %v", err)
		}
	}
	if f.sentinelPassword != "" {
		password, err := input.ReadPassword(f.sentinelPassword, "")
		if err != nil {
			return nil, cli.Usagef("--redis-sentinel-password-file: %v", err)
		}
		s.sentinels.password = renewable{f.sentinelPassword, password.Text}
	}
	return s, f.loadTLS(s, u)
}

// loadTLS decides who is reached with TLS. The files ask for it too, unless they may be meant for
// the Sentinels alone.
func (f *Flags) loadTLS(s *source, u *url.URL) error {
	scheme := s.sentinels.scheme
	if u.Scheme != "rediss" && scheme != "rediss" && f.ca+f.cert+f.key == "" {
		return nil
	}
	config, err := client.LoadTLS(f.ca, f.cert, f.key)
	if err != nil {
		return cli.Usagef("--redis-tls-ca, --redis-tls-cert, --redis-tls-key: %v", err)
	}
	config.ServerName = u.Hostname()
	if u.Scheme == "rediss" || scheme != "rediss" {
		s.options.TLSConfig = config
	}
	if scheme != "redis" {
		s.sentinels.tls = config.Clone()
	}
	if scheme == "rediss" {
		s.sentinels.tls.ServerName, _, _ = net.SplitHostPort(s.sentinels.addrs[0]) // JoinHostPort has made it
	}
	return nil
}

// connect finds out which servers and databases the source has.
func (f *Flags) connect(ctx context.Context, url string, target Target) (*source, error) {
	s, err := f.prepare(url, target)
	if err != nil {
		return nil, err
	}
	s.given = s.options.Addr
	in := newInstallation(f)
	master, err := in.findReadable(ctx, s)
	if err != nil {
		return nil, err
	}
	if master != nil {
		s.confirm = func(ctx context.Context) error { return in.confirm(ctx, master) }
	}
	return s, s.findNodes(ctx)
}

var errUnnamed = cli.Usagef("--db or --addr names a database, so the URL of Redis must name one too")

// prepare returns a source that has no nodes yet.
func (f *Flags) prepare(url string, target Target) (*source, error) {
	s, err := f.parse(url)
	if err != nil {
		return nil, err
	}
	if target.Database != 0 && !s.named {
		return nil, errUnnamed
	}
	s.options.ReadTimeout, s.options.PoolSize, s.options.ContextTimeoutEnabled = target.Timeout, 3*target.Workers+1, true
	redis.SetLogger(silence{})
	return s, nil
}

// pinned returns the options for a connection of the SDK to a Redis server.
func pinned(o redis.Options) client.Options {
	return client.Options{Addrs: []string{o.Addr}, Username: o.Username, Password: o.Password, TLS: o.TLSConfig, Timeout: o.ReadTimeout}
}

// repeatsArguments is where Redis's error for an unknown command begins to repeat the arguments.
const repeatsArguments = ", with args beginning with"

// failureAt names the server in an error. It leaves out the arguments, which may be a login's.
func failureAt(addr string, err error) error {
	if text, _, repeats := strings.Cut(err.Error(), repeatsArguments); repeats {
		err = errors.New(text)
	}
	return fmt.Errorf("the server at %s: %w", addr, err)
}

// silence replaces the log of go-redis, which would repeat the errors that it returns.
type silence struct{}

func (silence) Printf(context.Context, string, ...any) {}

// command is a name and its arguments.
type command = []any

// server sends commands to one side in a pipeline. An answer has an error only if that concerns one
// key. Redis answers in RESP2 and the cluster in RESP3; text, number, list and fields read both.
type server func(ctx context.Context, commands ...command) ([]client.Result, error)

func redisServer(c *redis.Client) server {
	return func(ctx context.Context, commands ...command) ([]client.Result, error) {
		pipeline := c.Pipeline()
		sent := make([]*redis.Cmd, len(commands))
		for i, args := range commands {
			sent[i] = pipeline.Do(ctx, args...)
			sent[i].SetErr(errNoReply)
		}
		_, err := pipeline.Exec(ctx)
		if err != nil && (!aboutOneKey(err) || slices.ContainsFunc(sent, lacksReply)) {
			return nil, failureAt(c.Options().Addr, err)
		}
		answers := make([]client.Result, len(commands))
		for i, cmd := range sent {
			switch value, err := cmd.Result(); {
			case err == nil || errors.Is(err, redis.Nil):
				answers[i].Value = value
			case aboutOneKey(err):
				answers[i].Err = problem("Redis refuses " + text(commands[i][0]) + ": " + err.Error())
			default:
				return nil, failureAt(c.Options().Addr, err)
			}
		}
		return answers, nil
	}
}

// errNoReply stays with a command until its reply is read. Otherwise go-redis would give it the
// error with which the server has refused a new connection, and that looks like one about the key.
var errNoReply = errors.New("no reply")

func lacksReply(cmd *redis.Cmd) bool { return errors.Is(cmd.Err(), errNoReply) }

// isRefusal reports whether a server that works lacks a command, or forbids it.
func isRefusal(err error) bool {
	code, _, _ := strings.Cut(err.Error(), " ")
	return code == "ERR" || code == "NOPERM"
}

func aboutOneKey(err error) bool {
	if strings.HasPrefix(err.Error(), "ERR not answered") { // by a node of raftcask without a leader
		return false
	}
	code, _, _ := strings.Cut(err.Error(), " ")
	return errors.Is(err, redis.Nil) || slices.Contains([]string{"ERR", "WRONGTYPE", "NOPERM", "NOGROUP"}, code)
}

// all is for commands that must all succeed.
func (s server) all(ctx context.Context, commands ...command) ([]any, error) {
	answers, err := s(ctx, commands...)
	if err != nil {
		return nil, err
	}
	values := make([]any, len(answers))
	for i, a := range answers {
		values[i] = a.Value
		if a.Err != nil {
			return nil, a.Err
		}
	}
	return values, nil
}

func (s server) one(ctx context.Context, args ...any) (any, error) {
	values, err := s.all(ctx, args)
	if err != nil {
		return nil, err
	}
	return values[0], nil
}

// scan passes the keys that match a pattern to visit. A key may come twice.
func (s server) scan(ctx context.Context, pattern string, visit func(names []string) error) error {
	for cursor := "0"; ; {
		page, err := s.one(ctx, "SCAN", cursor, "MATCH", pattern, "COUNT", scanCount)
		if _, isList := at(page, 1).([]any); err == nil && (!isList || text(at(page, 0)) == "") {
			err = errors.New("the answer to SCAN has no cursor or no list")
		}
		if err != nil {
			return fmt.Errorf("list the keys: %w", err)
		}
		for names := range slices.Chunk(texts(at(page, 1)), 2*scanCount) {
			if err := visit(names); err != nil {
				return err
			}
		}
		cursor = text(at(page, 0))
		if cursor == "0" {
			return nil
		}
	}
}

// These functions read an answer. An answer of another shape gives the zero value.

func text(v any) string {
	s, _ := v.(string)
	return s
}

func number(v any) int64 {
	n, _ := v.(int64)
	return n
}

// numeral reads a number that is sent as text.
func numeral(v any) int64 {
	n, _ := strconv.ParseInt(text(v), 10, 64)
	return n
}

func list(v any) []any {
	items, _ := v.([]any)
	return items
}

func at(v any, i int) any {
	if items := list(v); i < len(items) {
		return items[i]
	}
	return nil
}

func texts(v any) []string {
	var all []string
	for _, item := range list(v) {
		all = append(all, text(item))
	}
	return all
}

// fields reads a map, which RESP2 shows as an array.
func fields(v any) map[any]any {
	m, ok := v.(map[any]any)
	if !ok {
		m = map[any]any{}
		for pair := range slices.Chunk(list(v), 2) {
			m[text(pair[0])] = at(pair, 1)
		}
	}
	return m
}
