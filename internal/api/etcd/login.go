package etcd

import (
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// login is all that a session was made from, apart from its connection.
type login struct {
	token string
	local bool
}

// session is a client of the dispatcher. A connection keeps it for later calls with the same login.
type session struct {
	login
	client *dispatch.Client
	stale  bool // it has not logged in since the users changed
	logins int  // how often it has
}

// maxIdle limits the sessions that a connection keeps.
const maxIdle = 256

var errRemote = status.Error(codes.PermissionDenied, "raftcask: the cluster has no password yet, so it accepts only clients on the nodes' own machines; "+
	"start the nodes with --password-file, or with --tls-client-ca")

// takeSession returns a session that no other call uses.
func (c *conn) takeSession(who login) *session {
	c.mu.Lock()
	for i, s := range slices.Backward(c.idle) {
		if s.login == who {
			c.idle = slices.Delete(c.idle, i, i+1)
			c.mu.Unlock()
			return s
		}
	}
	c.mu.Unlock()
	s := &session{login: who, stale: true}
	s.client = c.server.cfg.Dispatcher.NewClient(c.server.ctx, dispatch.Origin{
		Addr: c.socket.RemoteAddr(), Port: port, Local: who.local, Certified: c.certified,
		Closing: c.server.closing, Changed: func() { s.stale = true },
	})
	return s
}

// keepSession takes a session back, and closes it unless it is usable.
func (c *conn) keepSession(s *session, usable bool) {
	c.mu.Lock()
	if usable && !c.closed && !s.stale && !s.client.Broken() && s.client.Context().Err() == nil {
		if c.idle, s = append(c.idle, s), nil; len(c.idle) > maxIdle {
			s, c.idle = c.idle[0], c.idle[1:]
		}
	}
	c.mu.Unlock()
	if s != nil {
		s.client.Close()
	}
}

// logIn checks the credentials if the session has not done so since the users last changed.
func (c *call) logIn() error {
	s := c.session
	if s.client.Look(); !s.stale {
		return nil
	}
	auth := s.client.Etcd()
	var refused *command.Reply
	switch user, secret, sealed, ok := parseToken(s.token); {
	case s.token == "" && !auth.Ignores(c.conn.name):
		refused = s.client.LoginCertified(c.conn.name)
	case !auth.Required() && (!ok || auth.Ignores(user)): // like etcd, which a proxy may send any header
		refused = s.client.LoginCertified("")
	case !ok:
		return rpctypes.ErrGRPCInvalidAuthToken
	case sealed:
		refused = s.client.LoginToken(user, secret)
	default:
		refused = s.client.Login("AUTH", user, string(secret))
	}
	if refused != nil {
		if s.stale = true; refused.Outcome() == command.OutcomeDenied {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
		return errorOf(refused)
	}
	if err := c.refuseUnauthenticated(); err != nil {
		return err
	}
	s.stale = false
	s.logins++
	c.conn.loggedIn.Store(true)
	return nil
}

// refuseUnauthenticated returns an error unless the session acts for a user.
func (c *call) refuseUnauthenticated() error {
	client := c.session.client
	_, unauthenticated := client.Unauthenticated()
	named, _ := client.HasUser(c.conn.name)
	switch auth := client.Etcd(); {
	case !unauthenticated:
		return nil
	case named && c.conn.name != acl.Default && !auth.Ignores(c.conn.name):
		return rpctypes.ErrGRPCPermissionDenied
	case !auth.Required():
		return errRemote
	}
	return rpctypes.ErrGRPCUserEmpty
}

// authenticate returns a token. Like an etcd without users, a cluster without a password tells a
// client with an unknown name so, and that client goes on without a token.
func (c *call) authenticate(r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	s := c.session
	needless := func() bool {
		s.client.Look()
		exists, _ := s.client.HasUser(r.Name)
		return !s.client.Etcd().Required() && (!exists || s.client.Etcd().Ignores(r.Name))
	}
	if needless() {
		if refused := s.client.AwaitUsers(); refused != nil { // another node may just have enabled logins
			return nil, c.errorOfLogin(refused)
		}
		if needless() {
			return nil, rpctypes.ErrGRPCAuthNotEnabled
		}
	}
	refused := s.client.Login("AUTH", r.Name, r.Password)
	switch s.stale = true; { // the session now acts for a user that its token does not name
	case refused != nil && refused.Outcome() == command.OutcomeDenied:
		return nil, rpctypes.ErrGRPCAuthFailed
	case refused != nil:
		return nil, c.errorOfLogin(refused)
	}
	c.conn.loggedIn.Store(true)
	return &pb.AuthenticateResponse{Header: c.localHeader(), Token: s.newToken(r.Name, r.Password)}, nil
}

// errorOfLogin is errorOf for Authenticate. etcd's library logs in whenever it opens a stream
// again, and would give up its watches for good after "no leader" or "request timed out".
func (c *call) errorOfLogin(refused *command.Reply) error {
	err := errorOf(refused)
	if errors.Is(err, rpctypes.ErrGRPCTimeout) || (errors.Is(err, rpctypes.ErrGRPCNoLeader) && !c.needsLeader) {
		return errMoveOn
	}
	return err
}

// A token is USER.SECRET.sealed, with the first two parts in base64. While a member may run a
// release that cannot open such a secret, the token is USER.PASSWORD.
const sealedSuffix = ".sealed"

func (s *session) newToken(user, password string) string {
	encode := base64.RawURLEncoding.EncodeToString
	if !s.client.SealsTokens() {
		return encode([]byte(user)) + "." + encode([]byte(password))
	}
	return encode([]byte(user)) + "." + encode(s.client.Token(user, password)) + sealedSuffix
}

func parseToken(token string) (user string, secret []byte, sealed, ok bool) {
	token, sealed = strings.CutSuffix(strings.TrimPrefix(token, "Bearer "), sealedSuffix)
	first, second, ok := strings.Cut(token, ".")
	name, nameErr := base64.RawURLEncoding.DecodeString(first)
	secret, secretErr := base64.RawURLEncoding.DecodeString(second)
	return string(name), secret, sealed, ok && nameErr == nil && secretErr == nil
}
