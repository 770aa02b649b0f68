package resp

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// clientInfo is what a client has told about itself.
type clientInfo struct {
	name, libName, libVer string
	user                  string
	proto, db             int
}

// profile is a clientInfo that other sessions read, for CLIENT LIST. The session itself reads it
// without the lock.
type profile struct {
	mu sync.Mutex
	clientInfo
}

func (p *profile) get() clientInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clientInfo
}

func (p *profile) change(change func(*clientInfo)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.clientInfo)
}

// setText changes one of the texts.
func (p *profile) setText(field *string, what string, value []byte) command.Reply {
	if !printable(value) {
		return command.Err("ERR " + what + " cannot contain spaces, newlines or special characters.")
	}
	p.change(func(*clientInfo) { *field = string(value) })
	return command.OK()
}

// held returns the memory that the texts take.
func (p *profile) held() int { return len(p.name) + len(p.libName) + len(p.libVer) }

// ownCommand returns the method that answers a command about the connection. It returns nil if the
// dispatcher answers the command.
func ownCommand(spec *command.Spec) func(*session, dispatch.Request) {
	switch spec.Name {
	case "ping", "echo", "hello", "auth", "select", "readonly", "readwrite", "asking", "reset", "monitor", "quit", "raftcask|readmode":
		return (*session).connection
	case "subscribe", "psubscribe", "ssubscribe":
		return (*session).subscribe
	case "unsubscribe", "punsubscribe", "sunsubscribe":
		return (*session).unsubscribe
	case "client|tracking", "client|caching", "client|getredir", "client|trackinginfo":
		return (*session).trackingCommand
	case "multi", "exec", "discard", "watch", "unwatch":
		return (*session).transact
	case "client|id", "client|getname", "client|setname", "client|setinfo", "client|info", "client|list", "client|capa",
		"client|kill", "client|reply", "client|no-evict", "client|no-touch", "client|unblock":
		return func(c *session, r dispatch.Request) { c.reply(c.clientCommand(r.Spec(), r.Args())) }
	}
	return nil
}

// connection answers the commands about the connection that belong to no larger group.
func (c *session) connection(r dispatch.Request) {
	switch spec, args := r.Spec(), r.Args(); spec.Name {
	case "ping":
		c.reply(ping(args, c.listener.Subscribed() && c.profile.proto == 2))
	case "readonly", "readwrite":
		c.finishBatch() // the old mode applies to the commands before this one
		c.mode.ReadHere = spec.Name == "readonly"
		c.reply(command.OK())
	case "raftcask|readmode":
		c.finishBatch()
		c.reply(c.readMode(args))
	case "asking":
		c.reply(command.OK())
	case "echo":
		c.reply(command.Bulk(args[1]))
	case "hello":
		c.noticeSDK()
		c.hello(args)
	case "auth":
		c.reply(c.auth(args))
	case "select":
		c.reply(c.selectDB(args[1]))
	case "reset":
		c.finishBatch() // the commands before this one run in the old mode
		c.tx = transaction{}
		c.mode = dispatch.Mode{}
		c.nowhere, c.mute, c.skip = false, false, 0
		c.independent, c.wantsFarewell = false, false
		c.listener.Reset()
		c.listener.FailFast.Store(false)
		c.caching = caching{}
		c.client.Reset() // no line of MONITOR arrives after this
		c.monitor = nil
		_, dropped, _ := c.conn.takeMessages()
		c.client.Memory.Take(-dropped)
		c.profile.change(func(info *clientInfo) { info.name, info.proto, info.db = "", 2, 0 })
		c.replyIn(command.Simple("RESET"), 2)
	case "monitor":
		c.monitor = new(r)
		c.client.Monitor(r, c.conn.push)
		c.reply(command.OK())
	case "quit":
		c.quit, c.saidQuit = true, true
		c.reply(command.OK())
	}
}

// errMonitoring answers data commands after MONITOR. The text is that of Redis, which counts a
// monitor as a replica.
var errMonitoring = command.Err("ERR Replica can't interact with the keyspace")

// errNowhere answers data commands after a refused SELECT. Otherwise clients that ignore the
// refusal would overwrite keys of database 0.
var errNowhere = command.Err("ERR not applied: this connection has selected a database that does not exist. There are the databases 0 to 15: " +
	"send SELECT with one of them, or correct the database number in the client's settings")

func (c *session) selectDB(index []byte) command.Reply {
	bad := command.CheckDBIndex(index)
	if c.nowhere = bad != nil; c.nowhere {
		return *bad
	}
	db, _ := command.ParseInt(index)
	c.useDB(int(db))
	return command.OK()
}

func (c *session) useDB(db int) {
	if db != c.client.DB() {
		c.client.Select(db)
		c.profile.change(func(info *clientInfo) { info.db = db })
	}
}

func ping(args [][]byte, listening bool) command.Reply {
	message := command.Bulk(nil)
	if len(args) == 2 {
		message = command.Bulk(args[1])
	}
	switch {
	case len(args) > 2:
		return command.WrongArgs("ping")
	case listening:
		return command.Array(command.BulkString("pong"), message)
	case len(args) == 1:
		return command.Simple("PONG")
	}
	return message
}

// hello answers HELLO [protover [AUTH user password] [SETNAME name]]. If any argument is wrong,
// nothing changes.
func (c *session) hello(args [][]byte) {
	proto := c.profile.proto // c.proto changes later, when the earlier replies have been rendered
	if len(args) > 1 {
		n, ok := command.ParseInt(args[1])
		if !ok {
			c.reply(command.Err("ERR Protocol version is not an integer or out of range"))
			return
		}
		if n != 2 && n != 3 {
			c.reply(command.Err("NOPROTO unsupported protocol version"))
			return
		}
		proto = int(n)
	}
	name, named, user, bad := helloOptions(args)
	if bad == nil && user != nil {
		c.finishBatch() // as for AUTH
		bad = c.client.Login(string(args[0]), string(user[0]), string(user[1]))
	}
	if _, unauthenticated := c.client.Unauthenticated(); bad == nil && unauthenticated {
		bad = &errHelloNoAuth
	}
	if bad != nil {
		c.reply(*bad)
		return
	}
	if c.reserved.Load() && (name != commandLine || !c.client.Administers()) {
		c.turnAway()
		return
	}
	c.profile.change(func(info *clientInfo) {
		info.proto = proto
		if named {
			info.name = name
		}
	})
	c.client.Name = c.profile.name
	fields := []command.Reply{
		command.BulkString("server"), command.BulkString("redis"),
		command.BulkString("version"), command.BulkString(Version),
		command.BulkString("proto"), command.Int(int64(proto)),
		command.BulkString("id"), command.Int(c.id),
	}
	fields = append(fields, c.identity()...)
	fields = append(fields, command.BulkString("modules"), command.Array())
	if zone := c.srv.cfg.Zone; zone != "" {
		fields = append(fields, command.BulkString("availability_zone"), command.BulkString(zone))
	}
	c.replyIn(command.Map(fields...), proto)
}

// helloOptions reads the arguments of HELLO after the version. Without AUTH, the result user is
// nil. Otherwise it holds the user's name and password.
func helloOptions(args [][]byte) (name string, named bool, user [][]byte, bad *command.Reply) {
	for i := 2; i < len(args); i++ {
		switch left := len(args) - 1 - i; {
		case command.IsWord(args[i], "AUTH") && left >= 2:
			user = args[i+1 : i+3]
			i += 2
		case command.IsWord(args[i], "SETNAME") && left >= 1:
			i++
			if !printable(args[i]) {
				return "", false, nil, &errClientName
			}
			name, named = string(args[i]), true
		default:
			return "", false, nil, new(command.Err("ERR Syntax error in HELLO option '" + string(args[i][:min(len(args[i]), 128)]) + "'"))
		}
	}
	return name, named, user, nil
}

var (
	errClientName = command.Err("ERR Client names cannot contain spaces, newlines or special characters.")
	errSyntax     = command.Err("ERR syntax error")
)

// printable reports whether b may be a name in CLIENT LIST, whose fields are separated by spaces.
func printable(b []byte) bool {
	for _, ch := range b {
		if ch < '!' || ch > '~' {
			return false
		}
	}
	return true
}

// clientCommand answers the subcommands of CLIENT.
func (c *session) clientCommand(spec *command.Spec, args [][]byte) command.Reply {
	switch spec.Name {
	case "client|id":
		return command.Int(c.id)
	case "client|getname":
		if c.profile.name == "" {
			return command.Nil()
		}
		return command.BulkString(c.profile.name)
	case "client|setname":
		reply := c.profile.setText(&c.profile.name, "Client names", args[2])
		c.client.Name = c.profile.name
		return reply
	case "client|setinfo":
		return c.setInfo(args[2], args[3])
	case "client|info":
		return command.Verbatim(c.describe(time.Now(), math.MaxInt))
	case "client|list":
		return c.srv.clientList(c, spec, args)
	case "client|capa":
		return c.capabilities(args[2:])
	case "client|kill":
		return c.srv.clientKill(c, spec, args)
	case "client|unblock":
		c.finishBatch() // the client's earlier commands come first
		return c.srv.clientUnblock(c, spec, args)
	case "client|reply":
		return c.clientReply(replyModeOf(spec, args))
	case "client|no-evict", "client|no-touch": // no-touch has no effect, because reads never change a key
		on := command.IsWord(args[2], "ON")
		if !on && !command.IsWord(args[2], "OFF") {
			return errSyntax
		}
		if spec.Name == "client|no-evict" {
			c.client.Memory.Keep.Store(on)
		}
		return command.OK()
	}
	panic("BUG: the session does not know " + spec.Name)
}

// setInfo answers CLIENT SETINFO.
func (c *session) setInfo(option, value []byte) (reply command.Reply) {
	switch {
	case command.IsWord(option, "LIB-NAME"):
		reply = c.profile.setText(&c.profile.libName, "lib-name", value)
	case command.IsWord(option, "LIB-VER"):
		reply = c.profile.setText(&c.profile.libVer, "lib-ver", value)
	default:
		return command.Err("ERR Unrecognized option '" + string(option[:min(len(option), 128)]) + "'")
	}
	c.client.SetLibrary(c.profile.libName, c.profile.libVer)
	return reply
}

// maxLoggedName is how many bytes of each of a client's names ACL LOG keeps.
const maxLoggedName = 256

// describe returns the line of CLIENT LIST. It has every field of Redis 7.4, because some clients
// parse it strictly. Fields that mean nothing here are zero. Each name has at most nameBytes.
func (c *session) describe(now time.Time, nameBytes int) string {
	info := c.profile.get()
	for _, name := range []*string{&info.name, &info.libName, &info.libVer} {
		*name = (*name)[:min(len(*name), nameBytes)]
	}
	state := c.listener.State()
	subs := state.Subscriptions
	flags := listenerFlags(state)
	if c.client.Waits() {
		flags = "b" + strings.TrimPrefix(flags, "N")
	}
	idle := now.Sub(time.UnixMilli(c.lastActive.Load()))
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=0 name=%s age=%s idle=%s flags=%s db=%d sub=%d psub=%d ssub=%d multi=-1 watch=0 "+
		"qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=%d tot-mem=%d events=r cmd=%s user=%s redir=%d "+
		"resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.conn.RemoteAddr(), c.conn.LocalAddr(), info.name, seconds(now.Sub(c.created)), seconds(idle),
		flags, info.db, subs[pubsub.Channel], subs[pubsub.Pattern], subs[pubsub.Shard], c.out.Pending(), c.client.Memory.Held(), c.lastCommand(), info.user,
		redirection(state.Tracking), info.proto, info.libName, info.libVer)
}

func seconds(d time.Duration) string { return strconv.FormatInt(max(int64(d/time.Second), 0), 10) }
