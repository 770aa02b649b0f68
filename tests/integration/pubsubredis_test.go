package integration

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// twins are connections to Redis and to a cluster that get the same commands.
type twins struct {
	t      *testing.T
	redis  string
	addrs  map[string]string // the node of each connection; "" is for all others
	theirs map[string]*rawConn
	ours   map[string]*rawConn
}

// rawConn reads RESP2 and RESP3 as text.
type rawConn struct {
	net.Conn
	in *bufio.Reader
	id string
}

func dialRaw(t *testing.T, addr string) *rawConn {
	conn := harness.DialRedis(t, addr)
	return &rawConn{Conn: conn.Conn, id: fmt.Sprint(conn.Do("CLIENT", "ID")), in: bufio.NewReader(conn.Conn)}
}

func (c *rawConn) send(args ...string) {
	_ = c.SetDeadline(time.Now().Add(harness.ReplyTimeout))
	_, _ = c.Write(harness.Encode(args...)) // the next read fails too
}

// frame returns the next reply or message, or the error in its place.
func (c *rawConn) frame() string {
	_ = c.SetDeadline(time.Now().Add(harness.ReplyTimeout))
	reply, err := rig.ReadReply(c.in)
	if err != nil {
		return "lost: " + err.Error()
	}
	return frameText(reply)
}

func frameText(reply rig.Reply) string {
	switch {
	case reply.IsString():
		return strconv.Quote(reply.Text)
	case reply.IsAggregate() || reply.Line == "*-1":
		parts := []string{reply.Line}
		for _, element := range reply.Elements {
			parts = append(parts, frameText(element))
		}
		return "[" + strings.Join(parts, " ") + "]"
	}
	return reply.Line
}

// run takes steps such as "a PUBLISH news hello", where a is a connection, and @b stands for the id
// of another. After each step, all connections must have got the same from both servers. If a step
// begins with ~, only the first word of the reply counts.
func (w *twins) run(script string) {
	w.t.Helper()
	w.theirs, w.ours = map[string]*rawConn{}, map[string]*rawConn{}
	for line := range strings.Lines(script + "\nlast FLUSHALL") {
		line, loose := strings.CutPrefix(strings.TrimSpace(line), "~")
		if words := strings.Fields(line); len(words) > 0 {
			w.step(words[0], words[1:], loose)
		}
	}
	for name, c := range w.ours {
		if c.send("PING", "end"); !strings.Contains(c.frame(), `"end"`) {
			w.t.Fatalf("%s got more than from Redis", name)
		}
		_, _ = c.Close(), w.theirs[name].Close()
	}
}

func (w *twins) step(actor string, words []string, loose bool) {
	w.t.Helper()
	if w.ours[actor] == nil {
		addr := w.addrs[actor]
		if addr == "" {
			addr = w.addrs[""]
		}
		w.theirs[actor], w.ours[actor] = dialRaw(w.t, w.redis), dialRaw(w.t, addr)
	}
	for _, conns := range []map[string]*rawConn{w.theirs, w.ours} {
		args := slices.Clone(words)
		for i, arg := range args {
			if args[i] = strings.NewReplacer("''", "", "·", " ").Replace(arg); arg[0] == '@' {
				args[i] = conns[arg[1:]].id
			}
		}
		conns[actor].send(args...)
	}
	names := []string{actor} // first, because the others get nothing before its command has run
	for name := range w.ours {
		if name != actor {
			names = append(names, name)
		}
	}
	for _, name := range names {
		want := w.fromRedis(name, name == actor)
		got := make([]string, len(want))
		for i := range got {
			got[i] = w.ours[name].frame()
			if loose && name == actor {
				got[i], want[i] = harness.FirstWord(got[i]), harness.FirstWord(want[i])
			}
		}
		if name == actor { // what a command pushes to its own client may come before or after its reply
			slices.Sort(got)
			slices.Sort(want)
		}
		if !slices.Equal(got, want) {
			w.t.Errorf("%s %s: %s got\n%s\nand from Redis\n%s", actor, words, name, strings.Join(got, "\n"), strings.Join(want, "\n"))
			if name != actor || len(got) > 1 { // the connections may be out of step from now on
				w.t.FailNow()
			}
		}
	}
}

// fromRedis returns all that Redis has sent to a connection.
func (w *twins) fromRedis(name string, acted bool) (frames []string) {
	c := w.theirs[name]
	if acted {
		frames = append(frames, c.frame())
	}
	if name == "multi" { // a PING would become a part of the transaction
		return frames
	}
	for range 2 { // Redis sends the invalidations of BCAST after its replies
		c.send("PING", "end")
		for frame := c.frame(); !strings.Contains(frame, `"end"`); frame = c.frame() {
			if frames = append(frames, frame); strings.HasPrefix(frame, "lost") {
				w.t.Fatalf("Redis: %s", frame)
			}
		}
	}
	return frames
}

// TestListenersGetTheSameAsFromRedis compares replies, messages, events and invalidations.
func TestListenersGetTheSameAsFromRedis(t *testing.T) {
	t.Parallel()
	harness.Need(t, "redis-server", "--version")
	c := harness.StartCluster(t, 3)
	awaitPublishing(t, c.Leader())
	leader, follower := c.Leader().RespAddr(), c.Follower().RespAddr()
	w := &twins{t: t, redis: rig.StartRedis(t), addrs: map[string]string{"": follower}}
	for _, proto := range []string{"2", "3"} {
		w.run("~s HELLO " + proto + "\n~p HELLO " + proto + subscribing)
	}
	w.run(channelRights)
	w.addrs["w"] = leader
	w.run(eventSettings)
	w.run("w CONFIG SET notify-keyspace-events KEA\ns PSUBSCRIBE __key*\n" + randomWrites(t) + "w CONFIG SET notify-keyspace-events ''")
	// A follower may invalidate a key once more than Redis does, if it is read right after a write.
	w.addrs = map[string]string{"": leader, "w": follower}
	w.run(tracking)
}

const subscribing = `
	s UNSUBSCRIBE
	s SUNSUBSCRIBE
	s PUNSUBSCRIBE nothing
	p PUBLISH a nobody
	s SUBSCRIBE a b a ''
	s PSUBSCRIBE a* [bc]
	s SSUBSCRIBE a
	s PING
	s PING hello
	s GET k
	other SUBSCRIBE a
	p PUBLISH a 1
	p PUBLISH '' ''
	p PUBLISH ab 2
	p PUBLISH c 3
	p SPUBLISH a 4
	p SPUBLISH b 5
	p PUBLISH a
	p PUBSUB NUMSUB a b c
	p PUBSUB NUMSUB
	p PUBSUB NUMPAT
	p PUBSUB CHANNELS b*
	p PUBSUB CHANNELS x
	p PUBSUB CHANNELS a b
	p PUBSUB SHARDCHANNELS
	p PUBSUB SHARDNUMSUB a b
	p PUBSUB NOTHING
	multi MULTI
	multi PUBLISH a first
	multi SET k v
	multi FLUSHALL
	multi SPUBLISH a second
	multi PUBSUB NUMPAT
	multi EXEC
	multi MULTI
	multi PUBLISH a never
	multi DISCARD
	multi WATCH k
	p SET k changed
	multi MULTI
	multi PUBLISH a never
	multi EXEC
	p EVAL redis.call('publish','b','script')·return·1 0
	~p EVAL_RO return·redis.call('publish','b','never') 0
	~p EVAL return·redis.call('subscribe','b') 0
	s UNSUBSCRIBE a x ''
	p PUBLISH a 6
	s PUNSUBSCRIBE a*
	s PUNSUBSCRIBE
	s UNSUBSCRIBE
	s GET k
	s SUNSUBSCRIBE
	s GET k
	other RESET
	other GET k
	p PUBLISH a 7`

const channelRights = `
	p ACL SETUSER u on nopass ~* +@all resetchannels &news.* &exact
	s AUTH u any
	s PUBLISH news.a 1
	~s PUBLISH secret 1
	~s SPUBLISH secret 1
	~s SUBSCRIBE exact secret
	~s SSUBSCRIBE secret
	~s PSUBSCRIBE news.a*
	s EVAL return·redis.call('publish','exact','1') 0
	s EVAL return·redis.pcall('publish','secret','1').err~=nil 0
	s EVAL return·redis.acl_check_cmd('publish','secret','1') 0
	s UNSUBSCRIBE secret
	s PSUBSCRIBE news.*
	s SUBSCRIBE exact
	p ACL SETUSER u &more
	p PUBLISH news.a 2
	p ACL SETUSER v on nopass ~* +@write +@dangerous +ping allchannels
	v AUTH v any
	~v PUBLISH a 1`

const eventSettings = `
	s PSUBSCRIBE __key*
	w CONFIG SET notify-keyspace-events KEA
	p CONFIG GET notify-keyspace-events
	w FLUSHALL
	p CONFIG GET notify-*
	w SET k v
	p CONFIG SET notify-keyspace-events Q
	p CONFIG SET notify-keyspace-events '' maxclients many
	w ACL SETUSER hidden on
	w DEL k
	p CONFIG SET notify-keyspace-events nEg$
	w CONFIG GET notify-keyspace-events
	w SET k v
	w SET k v EX 100
	w RENAME k l
	w COPY l m DB 2
	w SET m v
	w MOVE m 3
	w SELECT 5
	w SET k v
	w DEL k
	w SELECT 0
	p CONFIG SET notify-keyspace-events Kg
	w SET l v EX 100
	p CONFIG SET notify-keyspace-events A
	w DEL l
	p CONFIG SET notify-keyspace-events ''`

// randomWrites returns steps with the commands that have events.
func randomWrites(t *testing.T) string {
	forms := strings.Split("SET k 1,SET k x,SET k 1 EX 1000,SET k 2 KEEPTTL,SET k 3 NX,SET k 4 XX GET,SETEX k 1000 5,PSETEX k 999999 6,SETNX k 7,"+
		"GETSET k 8,GETDEL k,GETEX k,GETEX k EX 1000,GETEX k PERSIST,GETEX k EXAT 1,MSET k 1 k 2,MSETNX k 1 k 2,APPEND k 0,SETRANGE k 1 1,SETRANGE k 1 '',"+
		"INCR k,DECR k,INCRBY k 2,DECRBY k 2,INCRBYFLOAT k 1,SETBIT k 7 1,BITFIELD k INCRBY u2 6 1,BITOP OR k k k,DEL k k,UNLINK k,RENAME k k,RENAMENX k k,"+
		"COPY k k,COPY k k REPLACE,EXPIRE k 1000,EXPIRE k 1000 NX,PEXPIRE k -1,EXPIREAT k 99999999999,PERSIST k,"+
		"LPUSH L a b,RPUSH L a,RPUSHX L c,LPOP L,RPOP L 2,LINSERT L BEFORE a b,LSET L 0 a,LREM L 0 a,LTRIM L 1 -1,LMOVE L L LEFT RIGHT,RPOPLPUSH L L,LMPOP 2 L L LEFT,"+
		"SORT L ALPHA STORE L,HSET H a 1 b 2,HSETNX H a 1,HMSET H b 1,HINCRBY H a 1,HINCRBYFLOAT H b 1,HDEL H a,HDEL H a b,RENAME H H,COPY L L REPLACE,"+
		"SADD S a b,SADD S a,SREM S a,SREM S a b,SMOVE S S a,SUNIONSTORE S S S,SINTERSTORE S S S,SDIFFSTORE S S S,"+
		"ZADD Z 1 a 2 b,ZADD Z INCR 1 a,ZINCRBY Z 1 b,ZREM Z a,ZPOPMIN Z,ZPOPMAX Z 2,ZMPOP 2 Z Z MIN,ZREMRANGEBYRANK Z 0 0,ZREMRANGEBYSCORE Z 1 2,"+
		"ZUNIONSTORE Z 2 Z Z,ZINTERSTORE Z 2 Z Z,ZDIFFSTORE Z 2 Z Z,ZRANGESTORE Z Z 0 0,"+
		"PFADD P a,PFADD P,PFMERGE P P,GEOADD G 1 2 a 3 4 b,GEORADIUS G 1 2 9 km STORE G,GEOSEARCHSTORE G G FROMLONLAT 3 4 BYRADIUS 9 km,"+
		"XADD X 1-* f v,XADD X MAXLEN 1 1-* f v,XDEL X 1-1,XTRIM X MAXLEN 0,XGROUP CREATE X g 0 MKSTREAM,XGROUP CREATECONSUMER X g c,XGROUP DESTROY X g", ",")
	rng := harness.NewRand(t)
	var script strings.Builder
	for range 800 {
		script.WriteString("w")
		for word := range strings.FieldsSeq(forms[rng.IntN(len(forms))]) {
			if len(word) == 1 && strings.ContainsAny(word, "kLHSZXPG") {
				word = fmt.Sprint(word, rng.IntN(3))
			}
			script.WriteString(" " + word)
		}
		script.WriteString("\n")
	}
	return script.String()
}

const tracking = `
	~c HELLO 3
	c CLIENT TRACKINGINFO
	c CLIENT GETREDIR
	c CLIENT CACHING YES
	c CLIENT TRACKING MAYBE
	c CLIENT TRACKING ON PREFIX a
	c CLIENT TRACKING ON BCAST OPTIN
	c CLIENT TRACKING ON OPTIN OPTOUT
	c CLIENT TRACKING ON REDIRECT 99999
	c CLIENT TRACKING ON REDIRECT x
	c CLIENT TRACKING ON REDIRECT
	c CLIENT TRACKING ON BCAST PREFIX a PREFIX ab
	c CLIENT TRACKING ON
	c CLIENT TRACKING ON BCAST
	c CLIENT CACHING YES
	c CLIENT GETREDIR
	c MGET a b
	w SET a 1
	w SET a 2
	w SET other 1
	c GET a
	w MSET a 3 b 3
	c SELECT 2
	c GET a
	w SELECT 2
	w SET a 1
	w SELECT 0
	c SELECT 0
	c STRLEN a
	c DEL a
	c EXISTS a
	w FLUSHALL
	c EVAL_RO return·redis.call('get',KEYS[1]) 1 a
	w SET a 1
	c GET a
	c CLIENT TRACKING OFF
	w SET a 1

	c CLIENT TRACKING ON OPTIN
	c CLIENT TRACKING ON OPTOUT
	c CLIENT CACHING NO
	c CLIENT TRACKINGINFO
	c GET a
	w SET a 1
	c RESET
	~c HELLO 3

	c CLIENT TRACKING ON NOLOOP
	c GET a
	w SET a 2
	c GET b
	c SET b 1
	c CLIENT TRACKING OFF

	c CLIENT TRACKING ON BCAST PREFIX a PREFIX b NOLOOP
	c CLIENT TRACKING ON BCAST PREFIX ab NOLOOP
	c CLIENT TRACKING ON BCAST PREFIX c NOLOOP
	c CLIENT TRACKINGINFO
	w MSET a1 1 a2 2 x 3
	w SET a1 2
	c SET a1 3
	c DEL a1
	w SET c 1
	c CLIENT TRACKING OFF
	c CLIENT TRACKING ON BCAST
	c SET x 1
	c CLIENT TRACKING OFF

	r SUBSCRIBE __redis__:invalidate
	old CLIENT TRACKING ON REDIRECT @r REDIRECT @r
	old CLIENT TRACKING ON REDIRECT @r
	old GET a
	w SET a 1
	deaf CLIENT TRACKING ON
	deaf GET a
	w SET a 2
	deaf CLIENT TRACKINGINFO`
