package resp

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// withUsers is a backend whose users can be changed by ACL.
type withUsers struct {
	*fakeBackend
	users atomic.Pointer[acl.Users]
}

func newWithUsers(password string) *withUsers {
	b := &withUsers{fakeBackend: newFake()}
	b.users.Store(acl.New(password))
	return b
}

func (b *withUsers) Users() *acl.Users               { return b.users.Load() }
func (b *withUsers) UsersKnown(context.Context) bool { return true }
func (b *withUsers) Login(_ context.Context, _ net.Addr, name, password string) *acl.User {
	if user := b.users.Load().Find(name); user.Accepts(password) {
		return user
	}
	return nil
}

func (b *withUsers) Server(ctx context.Context, call command.Call) command.Reply {
	sub, ok := strings.CutPrefix(call.Spec.Name, "acl|")
	if !ok {
		return b.fakeBackend.Server(ctx, call)
	}
	var words []string
	for _, arg := range call.Args[2:] {
		words = append(words, string(arg))
	}
	next, reply := b.Users(), command.OK()
	var err error
	switch sub {
	case "setuser":
		next, err = next.Set(words[0], words[1:])
	case "deluser":
		var n int
		next, n, err = next.Delete(words)
		reply = command.Int(int64(n))
	default:
		return next.Describe(sub, call.Args)
	}
	if err != nil {
		return command.Err("ERR " + err.Error())
	}
	b.users.Store(next)
	return reply
}

const (
	noAuth  = "-NOAUTH Authentication required.\r\n"
	learned = "-TRYAGAIN not applied: the users or their permissions have just changed\r\n"
)

func TestNobodyGetsInWithoutThePassword(t *testing.T) {
	srv := start(t, Config{}, newWithUsers("secret"))
	c := dial(t, srv)
	for _, line := range []string{"GET k", "SET k v", "PING", "ACL LIST", "MULTI", "INFO", "CLIENT LIST", "RAFTCASK STATUS", "COMMAND"} {
		c.ask(line, noAuth)
	}
	c.send(encode("HELLO", "3"))
	if got := c.next(); !strings.HasPrefix(got, "-NOAUTH HELLO must be called") {
		t.Errorf("%q", got)
	}
	c.ask("AUTH wrong", "-WRONGPASS invalid username-password pair or user is disabled.\r\n")
	c.send(encode("AUTH", "secret") + encode("SET", "k", "v") + encode("RESET") + encode("GET", "k"))
	c.expect("+OK\r\n+OK\r\n+RESET\r\n" + noAuth)
	c.send(encode("HELLO", "2", "AUTH", "default", "secret"))
	c.next()
	c.ask("GET k", "$1\r\nv\r\n")

	big := dial(t, srv)
	big.ask("1 2 3 4 5 6 7 8 9 10 11", "-ERR Protocol error: unauthenticated multibulk length\r\n")
	big = dial(t, srv)
	big.send("*2\r\n$4\r\nAUTH\r\n$16385\r\n")
	big.expect("-ERR Protocol error: unauthenticated bulk length\r\n")
}

// TestChangedUserCountsOnOpenConnections: what a user may do changes between two commands, and
// inside MULTI.
func TestChangedUserCountsOnOpenConnections(t *testing.T) {
	srv := start(t, Config{}, newWithUsers(""))
	admin, c := dial(t, srv), dial(t, srv)
	admin.ask("ACL SETUSER bob on >pw ~a* +@all", "+OK\r\n")
	c.ask("AUTH bob pw", "+OK\r\n")
	c.ask("ACL WHOAMI", "$3\r\nbob\r\n")
	c.ask("SET a 1", "+OK\r\n")
	c.ask("SET b 1", "-NOPERM No permissions to access a key\r\n")
	c.ask("MULTI", "+OK\r\n")
	c.ask("SET a 2", "+QUEUED\r\n")
	admin.ask("ACL SETUSER bob -set", "+OK\r\n")
	c.ask("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n")
	c.ask("GET a", "$1\r\n1\r\n")
	c.ask("SET a 2", "-NOPERM User bob has no permissions to run the 'set' command\r\n")
	admin.ask("ACL SETUSER default >pw", "+OK\r\n")
	admin.ask("ACL LIST", noAuth) // this client has never sent a password
	admin.ask("AUTH pw", "+OK\r\n")
	admin.ask("ACL DELUSER bob", ":1\r\n")
	c.ask("GET a", noAuth)
}

// TestNewUserHasNoneOfTheOldConnections: a user was deleted and created again, or switched off for
// a moment. Before this was fixed, connections that had sent nothing meanwhile then acted for the
// new user.
func TestNewUserHasNoneOfTheOldConnections(t *testing.T) {
	const create = "ACL SETUSER bob on nopass ~* &* +@all"
	for end, reply := range map[string]string{"ACL DELUSER bob": ":1\r\n", "ACL SETUSER bob off": "+OK\r\n"} {
		srv := start(t, Config{}, newWithUsers(""))
		admin := dial(t, srv)
		admin.ask(create, "+OK\r\n")
		login := func() *client {
			c := dial(t, srv)
			c.ask("AUTH bob x", "+OK\r\n")
			return c
		}
		silent, queued, subscriber, monitor := login(), login(), login(), login()
		queued.ask("MULTI", "+OK\r\n")
		queued.ask("SET k v", "+QUEUED\r\n")
		subscriber.ask("SUBSCRIBE +switch-master", "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n")
		monitor.ask("MONITOR", "+OK\r\n")
		admin.ask(end, reply)
		admin.ask(create, "+OK\r\n")

		for c, line := range map[*client]string{silent: "SET k v", queued: "EXEC"} {
			c.ask(line, learned)
			c.expectEnd()
		}
		srv.Announce("+switch-master", "secret")
		subscriber.expectEnd()
		admin.ask("GET k", "$-1\r\n")
		monitor.expectEnd()
		login().ask("SET k v", "+OK\r\n")
	}
}

// learning is a node that was away while the cluster got a password.
type learning struct {
	*withUsers
	later *acl.Users
}

func (b *learning) UsersKnown(context.Context) bool {
	b.users.Store(b.later)
	return true
}

// alone is a node that cannot ask the others yet.
type alone struct {
	learning
	found atomic.Bool // whether it has found the others
}

func (b *alone) UsersKnown(ctx context.Context) bool {
	return b.found.Load() && b.learning.UsersKnown(ctx)
}

func TestRevokedPasswordWritesNothing(t *testing.T) {
	b := &alone{learning: learning{newWithUsers("revoked"), acl.New("secret")}}
	srv := start(t, Config{}, b)
	c, other := dial(t, srv), dial(t, srv)
	c.ask("AUTH revoked", "+OK\r\n")
	other.ask("AUTH revoked", "+OK\r\n")
	b.found.Store(true)
	c.ask("SET k v", learned)
	for _, c := range []*client{c, other} {
		c.ask("SET k v", learned)
		c.expectEnd()
	}
	dial(t, srv).ask("AUTH revoked", "-WRONGPASS invalid username-password pair or user is disabled.\r\n")
}

// Without the farewell, the client could not know whether the second command was executed.
func TestVoidLoginEndsWithAFarewell(t *testing.T) {
	b := &alone{learning: learning{newWithUsers("revoked"), acl.New("secret")}}
	c := dial(t, start(t, Config{}, b))
	c.ask("AUTH revoked", "+OK\r\n")
	c.ask("CLIENT CAPA FAREWELL", "+OK\r\n")
	b.found.Store(true)
	c.ask("SET k v", learned)
	c.send(encode("SET", "k", "v") + encode("SET", "k", "w"))
	c.expect("-TRYAGAIN not applied: this node is stopping and reads no more commands\r\n")
	c.expectEnd()
}

type farAway struct{ net.Conn }

func (farAway) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 2), Port: 1} }
func (farAway) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 2} }

func TestUnauthenticatedClientMustLogInSoon(t *testing.T) {
	srv := start(t, Config{}, newWithUsers("secret"))
	srv.mu.Lock()
	srv.loginTimeout = time.Millisecond
	srv.mu.Unlock()
	dial(t, srv).expectEnd()
}

// TestPortTellsWhoIsOnThisMachine: without a password, only such clients get in.
func TestPortTellsWhoIsOnThisMachine(t *testing.T) {
	srv := startWith(t, Config{}, newWithUsers(""), func(shared *dispatch.Config) { shared.LocalOnly = true })
	dial(t, srv).ask("PING", "+PONG\r\n")
	remote := newSession(srv, farAway{}, 0, redisPort)
	defer remote.client.Close()
	if _, unauthenticated := remote.client.Unauthenticated(); !unauthenticated {
		t.Error("a client on another machine gets in")
	}
}

var hashes = regexp.MustCompile(`#?(pbkdf2\$[^ \r]*|[0-9a-f]{64})`)

// TestSameUsersAsRedis sends the same commands to a real redis-server and to ours. Passwords are
// hashed in another way, and some errors have another text in Redis 7.0 than in 7.4.
func TestSameUsersAsRedis(t *testing.T) {
	theirs, ours := dialAddr(t, startRedis(t)), dial(t, start(t, Config{}, newWithUsers("")))
	normal := func(reply string) string {
		reply = hashes.ReplaceAllString(reply, "HASH")
		reply = regexp.MustCompile(`\$\d+\r\n`).ReplaceAllString(reply, "$") // the lengths differ, because the hashes do
		reply = strings.Replace(reply, "*22\r\n$keyspace", "*21\r\n$keyspace", 1)
		reply = strings.Replace(reply, "$administration\r\n", "", 1) // a category that Redis does not have
		reply = strings.ReplaceAll(reply, "-NOPERM this user", "-NOPERM User u")
		reply = strings.ReplaceAll(reply, "$This user", "$User u")
		return strings.ReplaceAll(reply, "to access one of the keys used as arguments", "to access a key")
	}
	compare := func(args ...string) {
		t.Helper()
		ours.send(encode(args...))
		theirs.send(encode(args...))
		got, want := normal(ours.next()), normal(theirs.next())
		if strings.Contains(want, "User u has no permissions to access a key") {
			want = "-NOPERM No permissions to access a key\r\n"
		}
		if got != want {
			t.Errorf("%q\n ours: %.500q\nredis: %.500q", args, got, want)
		}
	}
	ask := func(line string) { t.Helper(); compare(strings.Fields(line)...) }
	for _, line := range []string{
		"ACL LIST", "ACL USERS", "ACL WHOAMI", "ACL GETUSER default", "ACL GETUSER none", "ACL CAT", "ACL CAT nope", "ACL GENPASS 0", "ACL GENPASS x",
		"ACL DELUSER default", "ACL DELUSER none", "ACL DELUSER", "ACL NOPE", "ACL LIST x", "ACL GETUSER", "ACL SETUSER", "ACL",
		"ACL DRYRUN none get a", "ACL DRYRUN default nope a", "ACL DRYRUN default get",
		"ACL SETUSER v", "AUTH v x", "AUTH x", "AUTH default x", "AUTH", "AUTH a b c", "ACL USERS x", "ACL WHOAMI x", "ACL HELP x", "ACL CAT a b",
		"ACL GENPASS 4097", "ACL GENPASS 5 5", "ACL DRYRUN", "ACL DRYRUN default get a", "ACL DELUSER v none default", "ACL DELUSER v none",
	} {
		ask(line)
	}
	for _, rules := range []string{
		"on >pw ~a* %R~b* %W~c* %RW~d +set", "-@all +@string -set", "-@all +get", "allkeys", "~x", "resetkeys ~x", "resetpass", "nopass", "<pw", ">pw >pw <pw", "off", "ON",
		"allchannels", "&x", "resetchannels &x", "allcommands", "-get", "nocommands", "+config|get", "+config|nope", "+nope", "+@nope", "nope", "%X~a", "%~a", "#12", "!12",
		"#" + strings.Repeat("0a", 32), "!" + strings.Repeat("0a", 32), "+@all -@dangerous",
	} {
		ask("ACL SETUSER u " + rules)
		ask("ACL GETUSER u")
		ask("ACL LIST")
	}
	compare("ACL", "SETUSER", "a b", "on")
	compare("ACL", "SETUSER", "u", "~a b")

	// Compare what each command does with its keys.
	ask("ACL SETUSER u reset on nopass +@all -@admin ~rw* %R~r* %W~w*")
	for _, spec := range command.All() {
		if spec.FirstKey == 0 || slices.Contains(newCommands, spec.Name) {
			continue
		}
		for _, first := range []string{"rw", "r", "w", "x"} {
			for _, second := range []string{"rw", "r", "w", "x"} {
				args := []string{"ACL", "DRYRUN", "u", spec.Name, first, second, "1", "1"}
				if n := max(spec.Arity, -spec.Arity); n <= 4 {
					args = args[:3+n]
				}
				if spec.Name == "pfmerge" { // without a source, Redis 7.0 checks no key at all
					args = append(args, second)
				}
				if slices.Contains(spec.Flags, "movablekeys") && strings.HasSuffix(spec.Name, "store") { // the count of keys comes second
					args = []string{"ACL", "DRYRUN", "u", spec.Name, first, "1", second}
				}
				compare(args...)
			}
		}
	}
	for _, line := range []string{"SET w v GET", "SET w v EX 10", "SET r v"} {
		ask("ACL DRYRUN u " + line)
	}
	ask("ACL SETUSER u reset on >pw ~a* +get +client|id -@connection")
	ask("AUTH u nope")
	ask("AUTH u pw")
	for _, line := range []string{"GET a", "GET b", "SET a b", "PING", "ACL WHOAMI", "CONFIG GET x", "MULTI", "RESET", "ACL WHOAMI"} {
		ask(line)
	}
	for c := range strings.FieldsSeq("keyspace read write string admin fast slow dangerous connection transaction") {
		ours.send(encode("ACL", "CAT", c))
		theirs.send(encode("ACL", "CAT", c))
		got, want := ours.next(), theirs.next()
		for _, spec := range command.All() {
			name := fmt.Sprintf("\r\n%s\r\n", spec.Name)
			if !slices.Contains(append([]string{"acl", "client", "command", "config", "raftcask"}, newCommands...), spec.Name) &&
				spec.Subs == nil && strings.Contains(got, name) != strings.Contains(want, name) {
				t.Errorf("%s of @%s: ours %v", spec.Name, c, strings.Contains(got, name))
			}
		}
		for name := range strings.SplitSeq(got, "\r\n") {
			if strings.Contains(name, "|") && !strings.HasPrefix(name, "raftcask") && !strings.HasPrefix(name, "sentinel") && !strings.HasPrefix(name, "consul") && !strings.HasPrefix(name, "etcd") && !slices.Contains(newCommands, name) && !strings.Contains(want, name+"\r\n") {
				t.Errorf("%s is not of @%s in Redis", name, c)
			}
		}
	}
}

// FuzzUnauthenticatedClient: whatever a client sends before it has logged in, it reaches no data.
func FuzzUnauthenticatedClient(f *testing.F) {
	for _, seed := range []string{
		encode("GET", "k"), encode("AUTH", "x") + encode("SET", "k", "v"), encode("HELLO", "3", "AUTH", "default", "x", "SETNAME", "me"), "RESET\r\nmulti\r\nexec\r\n",
		encode("CLIENT", "CAPA", "farewell"), "*11\r\n", "*1\r\n$16385\r\n", "QUIT\r\n",
	} {
		f.Add([]byte(seed))
	}
	const password = "secret"
	b := newWithUsers(password)
	cfg := Config{Logger: slog.New(slog.DiscardHandler)}.withDefaults()
	srv := newServer(cfg, dispatch.New(cfg.forDispatcher(), dispatchtest.Backend{Store: b}), nil)
	f.Fuzz(func(t *testing.T, input []byte) {
		if bytes.Contains(input, []byte(password)) {
			return
		}
		near, far := net.Pipe()
		c := newSession(srv, near, 1, redisPort)
		var ends sync.WaitGroup
		ends.Go(func() { c.run() })
		ends.Go(func() { _, _ = io.Copy(io.Discard, far) }) // until either side closes the connection
		_, _ = far.Write(input)                             // fails if the server has closed the connection
		_ = far.Close()                                     // never fails
		ends.Wait()
		if _, unauthenticated := c.client.Unauthenticated(); len(b.takeRuns()) > 0 || !unauthenticated {
			t.Errorf("%q gets in", input)
		}
	})
}

// TestUnauthenticatedClientsAreFew: each of them takes memory.
func TestUnauthenticatedClientsAreFew(t *testing.T) {
	srv := start(t, Config{}, newWithUsers("secret"))
	srv.mu.Lock()
	srv.maxUnauthenticated = 3
	srv.mu.Unlock()
	user := dial(t, srv)
	user.ask("AUTH secret", "+OK\r\n")
	for range 10 {
		dial(t, srv).ask("PING", noAuth)
	}
	if n := srv.Clients(); n != 4 {
		t.Errorf("%d clients, want 3 unauthenticated ones and the user", n)
	}
	user.ask("PING", "+PONG\r\n")
}

func TestCrowdOfUsersWaitsForItsLogins(t *testing.T) {
	srv := start(t, Config{}, newWithUsers("secret"))
	srv.mu.Lock()
	srv.maxUnauthenticated = 3
	srv.mu.Unlock()
	var logins []func()
	for range 7 { // few, because a port waits only so long if logins are as slow as on a busy machine
		c := dial(t, srv)
		logins = append(logins, func() { c.ask("AUTH secret", "+OK\r\n") })
	}
	for _, login := range logins {
		login()
	}
}

// waiting is a backend whose logins end only with their context.
type waiting struct {
	*withUsers
	begun, ended chan struct{}
}

func (b waiting) Login(ctx context.Context, _ net.Addr, _, _ string) *acl.User {
	b.begun <- struct{}{}
	<-ctx.Done()
	b.ended <- struct{}{}
	return nil
}

// TestLoginEndsWithItsConnection: passwords are checked one after another. Before this was fixed,
// the logins of unauthenticated clients still waited after newer connections had replaced theirs,
// and took more and more memory.
func TestLoginEndsWithItsConnection(t *testing.T) {
	b := waiting{newWithUsers("secret"), make(chan struct{}, 1), make(chan struct{}, 1)}
	srv := start(t, Config{DrainTimeout: time.Millisecond}, b)
	srv.mu.Lock()
	srv.maxUnauthenticated = 1
	srv.mu.Unlock()
	dial(t, srv).send(encode("AUTH", "guess"))
	<-b.begun
	dial(t, srv) // takes the place of the unauthenticated client
	select {
	case <-b.ended:
	case <-time.After(20 * time.Second):
		t.Error("it waits on")
	}
}

// TestSilenceTakesNoPlace: before this was fixed, clients of a port with TLS that began no
// handshake took all places for ever.
func TestSilenceTakesNoPlace(t *testing.T) {
	https := httptest.NewTLSServer(nil)
	own := https.TLS.Certificates[0]
	https.Close()
	srv := start(t, Config{MaxClients: 2, TLS: &tls.Config{Certificates: []tls.Certificate{own}}}, newFake())
	for range 4 {
		dial(t, srv)
	}
	secure := tls.Client(dial(t, srv).conn, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // who the server is does not matter
	if _, err := io.WriteString(secure, "PING\r\n"); err != nil {
		t.Fatal(err)
	}
	if answer, err := bufio.NewReader(secure).ReadString('\n'); answer != "+PONG\r\n" {
		t.Errorf("%q, %v", answer, err)
	}
}

// TestUnauthenticatedClientsKeepNobodyOut: before this was fixed, unauthenticated clients took all
// places, for ten seconds each, and users had to wait.
func TestUnauthenticatedClientsKeepNobodyOut(t *testing.T) {
	srv := start(t, Config{MaxClients: 3}, newWithUsers("secret"))
	user := dial(t, srv)
	user.ask("AUTH secret", "+OK\r\n")
	for range 5 {
		dial(t, srv).ask("PING", noAuth)
	}
	another := dial(t, srv)
	another.ask("AUTH secret", "+OK\r\n")
	user.ask("PING", "+PONG\r\n")
	dial(t, srv).ask("AUTH secret", "+OK\r\n")
	late := dial(t, srv)
	late.ask("AUTH secret", "+OK\r\n")
	late.ask("GET k", "-ERR max number of clients reached\r\n") // no user loses his place
}

// TestRevokedPasswordRunsNothingSentAtOnce: the node learns that the password was revoked while it
// answers a pipeline or an EXEC. It has already checked the later commands, and must not run them.
func TestRevokedPasswordRunsNothingSentAtOnce(t *testing.T) {
	steal := encode("ACL", "SETUSER", "thief", "on", "nopass", "~*", "+@all")
	for name, test := range map[string]struct{ sent, want string }{
		"pipeline": {encode("SET", "k", "v") + steal, learned + learned},
		"question": {encode("SET", "k", "v") + encode("ACL", "LIST"), learned + learned},
		"exec":     {encode("MULTI") + steal + steal + encode("EXEC"), "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n" + learned + learned},
		"exec behind a write": {
			encode("CLIENT", "CAPA", "INDEPENDENT") + encode("SET", "k", "v") + encode("MULTI") + encode("SELECT", "0") + encode("SET", "k", "v") + encode("EXEC"),
			"+OK\r\n" + learned + "+OK\r\n+QUEUED\r\n+QUEUED\r\n" + learned,
		},
		"request repeated": {encode("RAFTCASK", "REPLACE", "n1", "n2", "AGAIN"), learned},
		"another login":    {encode("SET", "k", "v") + encode("AUTH", "guest", "guest"), learned + "+OK\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			later, err := acl.New("secret").Set("guest", []string{"on", ">guest"})
			if err != nil {
				t.Fatal(err)
			}
			b := &alone{learning: learning{newWithUsers("revoked"), later}}
			srv := start(t, Config{}, b)
			c := dial(t, srv)
			c.ask("AUTH revoked", "+OK\r\n")
			b.found.Store(true)
			c.send(test.sent)
			c.expect(test.want)
			if b.Users().Find("thief") != nil {
				t.Error("the old password is good for a new user")
			}
			admin := dial(t, srv)
			admin.ask("AUTH secret", "+OK\r\n")
			admin.ask("GET k", "$-1\r\n")
		})
	}
}

// TestCommandsAfterSetuserRun: a pipeline or transaction may make several users. Each command is
// checked against the users that the commands before it have left.
func TestCommandsAfterSetuserRun(t *testing.T) {
	c := dial(t, start(t, Config{}, newWithUsers("")))
	c.send("ACL SETUSER a on\r\nACL SETUSER b on\r\nSET k v\r\nACL SETUSER default -set\r\nSET k w\r\nGET k\r\n")
	c.expect("+OK\r\n+OK\r\n+OK\r\n+OK\r\n-NOPERM User default has no permissions to run the 'set' command\r\n$1\r\nv\r\n")
	c.send("MULTI\r\nACL DELUSER a\r\nACL DELUSER b\r\nACL SETUSER default -acl|users\r\nACL USERS\r\nEXEC\r\n")
	c.expect("+OK\r\n" + strings.Repeat("+QUEUED\r\n", 4) +
		"*4\r\n:1\r\n:1\r\n+OK\r\n-NOPERM User default has no permissions to run the 'acl|users' command\r\n")
}
