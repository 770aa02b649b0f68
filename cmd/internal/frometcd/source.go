package frometcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// Is reports whether a source is a running etcd, or the file of a snapshot.
func Is(source string) bool { return isURL(source) || isSnapshot(source) }

func (f *Flags) open(ctx context.Context, name string, timeout time.Duration) (source, error) {
	if isURL(name) {
		return f.connect(ctx, name, timeout)
	}
	return openSnapshot(name)
}

func isURL(source string) bool {
	scheme, _, found := strings.Cut(strings.ToLower(source), "://")
	return found && (scheme == "etcd" || scheme == "etcds")
}

// Flags say how to reach the source.
type Flags struct{ password, ca, cert, key string }

// Register adds the flags.
func (f *Flags) Register(set *pflag.FlagSet) {
	set.Var(cli.Path(&f.password), "etcd-password-file", "`file` with the password of etcd's user, instead of the one in its URL")
	set.Var(cli.Path(&f.ca), "etcd-tls-ca", "`file` with the authority that signed the certificate of etcd (default: those of the system)")
	set.Var(cli.Path(&f.cert), "etcd-tls-cert", "`file` with a client certificate for etcd")
	set.Var(cli.Path(&f.key), "etcd-tls-key", "`file` with its key")
}

// source is the keys of an etcd at one revision, and its leases.
type source interface {
	// state returns that revision, and the number of keys; 0 if that is not known.
	state() (revision, keys int64)
	// present returns the revision that the source has now.
	present(ctx context.Context) (int64, error)
	all() *cursor
	leases(ctx context.Context) ([]int64, error)
	// lease returns nil if the lease has ended, or after an error.
	lease(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error)
	close()
}

// running is an etcd that runs.
type running struct {
	conn           *grpc.ClientConn
	addr           string
	timeout        time.Duration // of one call
	user, password string
	token          string

	revision, keys int64
}

// A page has at most pageKeys keys. One of more than pageBytes is asked for again with fewer.
const (
	pageKeys  = 4096
	pageBytes = 64 << 20
)

// connect reads etcd://user:password@host:port. No error repeats the URL, which may have a password.
func (f *Flags) connect(ctx context.Context, text string, timeout time.Duration) (*running, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Contains(u.Host, ",") || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, cli.Usagef("the source must be etcd://user:password@host:port, with one host, and with special characters of the password as %%2F, %%23 and so on")
	}
	s := &running{addr: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2379")), timeout: timeout, user: u.User.Username()}
	if s.password, _ = u.User.Password(); f.password != "" {
		password, err := input.ReadPassword(f.password, "")
		if err != nil {
			return nil, cli.Usagef("--etcd-password-file: %v", err)
		}
		s.user, s.password = cmp.Or(s.user, "root"), password.Text
	}
	security := insecure.NewCredentials()
	if u.Scheme == "etcds" || f.ca != "" || f.cert != "" || f.key != "" {
		config, err := client.LoadTLS(f.ca, f.cert, f.key)
		if err != nil {
			return nil, cli.Usagef("--etcd-tls-ca, --etcd-tls-cert, --etcd-tls-key: %v", err)
		}
		security = credentials.NewTLS(config)
	}
	s.conn, err = grpc.NewClient("passthrough:///"+s.addr, grpc.WithTransportCredentials(security), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(pageBytes)))
	if err != nil {
		return nil, s.wrap(err)
	}
	now, err := s.count(ctx)
	if err != nil {
		s.close()
		return nil, err
	}
	s.revision, s.keys = now.Header.GetRevision(), now.Count
	return s, nil
}

func (s *running) state() (revision, keys int64) { return s.revision, s.keys }

func (s *running) present(ctx context.Context) (int64, error) {
	now, err := s.count(ctx)
	return now.GetHeader().GetRevision(), err
}

func (s *running) close() { _ = s.conn.Close() } // everything was answered

func (s *running) wrap(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		return fmt.Errorf("etcd at %s has compacted revision %d meanwhile: stop its writers first", s.addr, s.revision)
	case errors.Is(err, rpctypes.ErrGRPCUserEmpty):
		return fmt.Errorf("etcd at %s needs a login: use etcd://user:password@host:port, or --etcd-tls-cert", s.addr)
	}
	return fmt.Errorf("etcd at %s: %s", s.addr, status.Convert(err).Message())
}

// call runs one call. It logs in first, and again if the token has expired.
func (s *running) call(ctx context.Context, method string, request, response any) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	for range 2 {
		if s.user != "" && s.token == "" {
			login, err := pb.NewAuthClient(s.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: s.user, Password: s.password})
			if errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled) {
				s.user = ""
			} else if err != nil {
				return err
			}
			s.token = login.GetToken()
		}
		as := ctx
		if s.token != "" {
			as = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, s.token)
		}
		if err = s.conn.Invoke(as, method, request, response); status.Code(err) != codes.Unauthenticated {
			break
		}
		s.token = ""
	}
	return err
}

// count returns the present revision, and the number of keys.
func (s *running) count(ctx context.Context) (*pb.RangeResponse, error) {
	all, out := mvcc.All(), &pb.RangeResponse{}
	return out, s.wrap(s.call(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: all.Key, RangeEnd: all.End, CountOnly: true}, out))
}

// all reads the keys. The first pages are short, because the values may be long.
func (s *running) all() *cursor {
	all, limit := mvcc.All(), int64(16)
	return &cursor{from: all.Key, read: func(ctx context.Context, from []byte) (page []mvcc.KeyValue, next []byte, err error) {
		var out pb.RangeResponse
		err = s.call(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: from, RangeEnd: all.End, Revision: s.revision, Limit: limit}, &out)
		if status.Code(err) == codes.ResourceExhausted && limit > 1 {
			limit = (limit + 7) / 8
			return nil, from, nil
		}
		size := 0
		for _, kv := range out.Kvs {
			page = append(page, mvcc.KeyValue{Key: kv.Key, Value: kv.Value, Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version, Lease: kv.Lease})
			size += len(kv.Key) + len(kv.Value)
		}
		if size < pageBytes/8 {
			limit = min(2*limit, pageKeys)
		}
		if out.More && len(page) > 0 {
			last := page[len(page)-1].Key
			next = append(last[:len(last):len(last)], 0)
		}
		return page, next, s.wrap(err)
	}}
}

func (s *running) leases(ctx context.Context) (ids []int64, err error) {
	var out pb.LeaseLeasesResponse
	err = s.call(ctx, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, &out)
	for _, lease := range out.Leases {
		ids = append(ids, lease.ID)
	}
	return ids, s.wrap(err)
}

func (s *running) lease(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	out := &pb.LeaseTimeToLiveResponse{}
	err := s.call(ctx, pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: id}, out)
	switch {
	case errors.Is(err, rpctypes.ErrGRPCLeaseNotFound), err == nil && out.GrantedTTL == 0:
		return nil, nil
	case err != nil:
		return nil, s.wrap(err)
	}
	return out, nil
}
