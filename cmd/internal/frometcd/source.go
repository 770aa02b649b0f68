package frometcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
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
	"github.com/raftcask/raftcask/internal/sys/flagset"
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
type Flags struct {
	password, ca, cert, key string
	grace                   time.Duration
	wholeHistory            bool
}

// RegisterImport adds the flags of Register, and those that only import has.
func (f *Flags) RegisterImport(set *pflag.FlagSet) {
	f.Register(set)
	f.grace = time.Minute
	set.Var(flagset.Duration(&f.grace), "etcd-lease-grace", "`time` after the import in which no lease of etcd ends, so that its holder can find the cluster")
	set.BoolVar(&f.wholeHistory, "etcd-whole-history", false, "with --follow, copy all revisions that etcd has, not only the recent ones; that slows etcd's writers down")
}

// Register adds the flags.
func (f *Flags) Register(set *pflag.FlagSet) {
	set.Var(flagset.Path(&f.password), "etcd-password-file", "`file` with the password of etcd's user, instead of the one in its URL")
	set.Var(flagset.Path(&f.ca), "etcd-tls-ca", "`file` with the authority that signed the certificate of etcd (default: those of the system)")
	set.Var(flagset.Path(&f.cert), "etcd-tls-cert", "`file` with a client certificate for etcd")
	set.Var(flagset.Path(&f.key), "etcd-tls-key", "`file` with the private key of that certificate")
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
	addr           string   // of the member that conn leads to
	addrs          []string // of all members that the user has named
	members        []string // of the members that etcd has named
	clusterID      uint64
	flags          *Flags
	url            *url.URL
	security       credentials.TransportCredentials
	timeout        time.Duration // of one call
	revision, keys int64         // at the time of the connection

	mu                    sync.Mutex // guards what follows while calls run side by side
	user, password, token string
	open                  bool // etcd has needed no login when it was last asked
}

// A page has at most pageKeys keys. One of more than pageBytes is asked for again with fewer.
const (
	pageKeys  = 4096
	pageBytes = 64 << 20
)

// quickTimeout limits a call that takes etcd no work. A member that needs longer counts as lost.
const quickTimeout = 10 * time.Second

// parseURL reads etcd://user:password@host:port,host:port. It returns the URL with the last host,
// and all addresses. No error repeats the URL, which may have a password.
func parseURL(text string) (u *url.URL, addrs []string, err error) {
	hosts := max(strings.LastIndex(text, "@")+1, strings.Index(text, "://")+len("://"))
	for host := range strings.SplitSeq(text[hosts:], ",") {
		u, err = url.Parse(text[:hosts] + host)
		if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
			return nil, nil, cli.Usagef("the source must be etcd://user:password@host:port, with commas between several hosts, and with special characters of the password as %%2F, %%23 and so on")
		}
		addrs = append(addrs, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2379")))
	}
	return u, addrs, nil
}

func (f *Flags) connect(ctx context.Context, text string, timeout time.Duration) (*running, error) {
	u, addrs, err := parseURL(text)
	if err != nil {
		return nil, err
	}
	s := &running{addrs: addrs, flags: f, url: u, security: insecure.NewCredentials(), timeout: timeout, user: u.User.Username()}
	s.password, _ = u.User.Password()
	if err := s.readLogin(); err != nil {
		return nil, err
	}
	if err := s.dial(ctx); err != nil {
		return nil, err
	}
	if s.keys, err = s.count(ctx, s.revision); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// readLogin reads the files with the password and the certificates.
func (s *running) readLogin() error {
	f := s.flags
	if f.password != "" {
		password, err := input.ReadPassword(f.password, "")
		if err != nil {
			return cli.Usagef("--etcd-password-file: %v", err)
		}
		s.user, s.password = cmp.Or(s.user, "root"), password.Text
	}
	if s.url.Scheme == "etcds" || f.ca != "" || f.cert != "" || f.key != "" {
		config, err := client.LoadTLS(f.ca, f.cert, f.key)
		if err != nil {
			return cli.Usagef("--etcd-tls-ca, --etcd-tls-cert, --etcd-tls-key: %v", err)
		}
		s.security = credentials.NewTLS(config)
	}
	return nil
}

// renewLogin reads those files again, because they may have been renewed.
func (s *running) renewLogin() {
	if f := s.flags; cli.CanBeReadAgain(f.password, f.ca, f.cert, f.key) {
		_ = s.readLogin() // the last reading holds
	}
}

// dial connects to the first member that answers, and notes its revision. Of those that the user
// has named, the one that was used last comes last. The members that etcd has named follow them.
func (s *running) dial(ctx context.Context) (failure error) {
	first := slices.Index(s.addrs, s.addr) + 1
	for _, addr := range slices.Concat(s.addrs[first:], s.addrs[:first], s.members) {
		err := s.dialMember(ctx, addr)
		if err == nil {
			return nil
		}
		failure = cmp.Or(failure, err)
		if refusal, ok := errors.AsType[*sourceError](err); ok && refusal.refusesUser() {
			failure = err
			break // all members have the same users
		}
	}
	s.close()
	return failure
}

func (s *running) dialMember(ctx context.Context, addr string) (err error) {
	s.close()
	s.addr, s.token, s.open = addr, "", false
	s.conn, err = grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(s.security), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(pageBytes)))
	if err != nil {
		return s.wrap(err)
	}
	header, err := s.header(ctx)
	if err != nil {
		return err
	}
	if !slices.Contains(s.addrs, addr) && header.GetClusterId() != s.clusterID {
		return s.wrap(errors.New("it belongs to another cluster"))
	}
	s.revision, s.clusterID = header.GetRevision(), header.GetClusterId()
	return nil
}

// learnMembers notes the addresses of the other members, for the time when this one is lost. A
// member on another machine may advertise localhost, which means something else here.
func (s *running) learnMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	var out pb.MemberListResponse
	if err := s.call(ctx, pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, &out); err != nil {
		return // the members that are known will do
	}
	s.members = nil
	for _, member := range out.Members {
		for _, text := range member.ClientURLs {
			u, err := url.Parse(text)
			if err != nil || member.IsLearner || u.Port() == "" || slices.Contains(s.addrs, u.Host) {
				continue
			}
			if !isLocal(u.Hostname()) || isLocal(s.url.Hostname()) {
				s.members = append(s.members, u.Host)
			}
		}
	}
}

func isLocal(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
}

func (s *running) state() (revision, keys int64) { return s.revision, s.keys }

func (s *running) present(ctx context.Context) (int64, error) {
	header, err := s.header(ctx)
	return header.GetRevision(), err
}

func (s *running) header(ctx context.Context) (*pb.ResponseHeader, error) {
	out, err := s.head(ctx, mvcc.All().Key)
	return out.GetHeader(), err
}

// head reads the present version of a key, without its value.
func (s *running) head(ctx context.Context, key []byte) (*pb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	out := &pb.RangeResponse{}
	return out, s.wrap(s.call(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: key, KeysOnly: true}, out))
}

// get reads one key at a revision.
func (s *running) get(ctx context.Context, key []byte, revision int64) (*pb.RangeResponse, error) {
	out := &pb.RangeResponse{}
	return out, s.wrap(s.call(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: key, Revision: revision}, out))
}

// oldest returns the first revision that is not compacted. No call of etcd tells it.
func (s *running) oldest(ctx context.Context) (int64, error) {
	high, err := s.present(ctx)
	for low := int64(1); low < high && err == nil; {
		middle := low + (high-low)/2
		if _, err = s.get(ctx, mvcc.All().Key, middle); errors.Is(err, rpctypes.ErrGRPCCompacted) {
			low, err = middle+1, nil
		} else {
			high = middle
		}
	}
	return high, err
}

func (s *running) close() {
	if s.conn != nil {
		_ = s.conn.Close() // everything was answered
	}
}

// sourceError is a failed call to etcd.
type sourceError struct {
	text  string
	cause error
}

func (e *sourceError) Error() string { return e.text }
func (e *sourceError) Unwrap() error { return e.cause }

// lasting reports whether a later call would fail in the same way.
func (e *sourceError) lasting() bool {
	return slices.Contains([]codes.Code{codes.InvalidArgument, codes.PermissionDenied, codes.Unimplemented, codes.ResourceExhausted}, status.Code(e.cause)) &&
		!errors.Is(e.cause, rpctypes.ErrGRPCRequestTooManyRequests)
}

// refusesUser reports whether etcd has refused the login, or the rights of its user.
func (e *sourceError) refusesUser() bool {
	return errors.Is(e.cause, rpctypes.ErrGRPCAuthFailed) || status.Code(e.cause) == codes.PermissionDenied || needsNewLogin(e.cause)
}

// needsNewLogin reports whether a token has expired, is older than a change of any user or role, or
// has become necessary. Older releases of etcd have another code and text for the second case.
func needsNewLogin(err error) bool {
	return status.Code(err) == codes.Unauthenticated || errors.Is(err, rpctypes.ErrGRPCUserEmpty) ||
		errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) || status.Convert(err).Message() == "auth: revision in header is old"
}

func (s *running) wrap(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		return &sourceError{fmt.Sprintf("etcd at %s has compacted the revision that was being read", s.addr), err}
	case errors.Is(err, rpctypes.ErrGRPCUserEmpty):
		return &sourceError{fmt.Sprintf("etcd at %s needs a login: use etcd://user:password@host:port, or --etcd-tls-cert", s.addr), err}
	}
	return &sourceError{fmt.Sprintf("etcd at %s: %s", s.addr, status.Convert(err).Message()), err}
}

// call runs one call. It logs in first, and again if the token is no longer good.
func (s *running) call(ctx context.Context, method string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	for again := false; ; again = true {
		as, err := s.logIn(ctx, again)
		if err != nil {
			return err
		}
		if err = s.conn.Invoke(as, method, request, response); again || !needsNewLogin(err) {
			return err
		}
	}
}

// logIn returns a context with the user's token, which is a new one if anew is set.
func (s *running) logIn(ctx context.Context, anew bool) (context.Context, error) {
	s.mu.Lock() // held during the call, so that the others wait for its token
	defer s.mu.Unlock()
	if anew {
		s.token, s.open = "", false
	}
	if s.user != "" && s.token == "" && !s.open {
		login, err := pb.NewAuthClient(s.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: s.user, Password: s.password})
		s.open = errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled)
		if err != nil && !s.open {
			return nil, err
		}
		s.token = login.GetToken()
	}
	if s.token == "" {
		return ctx, nil
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, s.token), nil
}

// count returns the number of keys at a revision.
func (s *running) count(ctx context.Context, revision int64) (int64, error) {
	all, out := mvcc.All(), &pb.RangeResponse{}
	err := s.call(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: all.Key, RangeEnd: all.End, Revision: revision, CountOnly: true}, out)
	return out.Count, s.wrap(err)
}

func (s *running) all() *cursor { return s.keysAt(s.revision, mvcc.All().Key) }

// keysAt reads the keys of a revision, from one on. The first pages are short, because the values
// may be long.
func (s *running) keysAt(revision int64, first []byte) *cursor {
	limit := int64(16)
	return &cursor{from: first, read: func(ctx context.Context, from []byte) (page []mvcc.KeyValue, next []byte, err error) {
		var out pb.RangeResponse
		err = s.call(ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: from, RangeEnd: mvcc.All().End, Revision: revision, Limit: limit}, &out)
		if status.Code(err) == codes.ResourceExhausted && limit > 1 {
			limit = (limit + 7) / 8
			return nil, from, nil
		}
		size := 0
		for _, kv := range out.Kvs {
			page = append(page, keyValue(kv))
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

func keyValue(kv *mvccpb.KeyValue) mvcc.KeyValue {
	return mvcc.KeyValue{Key: kv.GetKey(), Value: kv.GetValue(), Create: kv.GetCreateRevision(), Mod: kv.GetModRevision(), Version: kv.GetVersion(), Lease: kv.GetLease()}
}

// leaseCalls are in flight at a time, because etcd describes only one lease in each.
const leaseCalls = 32

// eachLease calls fn for the ids, side by side, until one fails.
func eachLease(ids []int64, fn func(i int, id int64) error) error {
	var all sync.WaitGroup
	var failure atomic.Pointer[error]
	for first := range min(leaseCalls, len(ids)) {
		all.Go(func() {
			for i := first; i < len(ids) && failure.Load() == nil; i += leaseCalls {
				if err := fn(i, ids[i]); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	if all.Wait(); failure.Load() != nil {
		return *failure.Load()
	}
	return nil
}
