package dispatch

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// denials is the content of ACL LOG: the latest commands and logins that this node has refused,
// newest first.
type denials struct {
	mu     sync.Mutex
	list   []denial
	lastID int64
}

// denial is one refusal, or several equal ones (see sameDenial).
type denial struct {
	denied
	id, count     int64
	client        string
	first, latest time.Time
}

// denied says what was refused to whom, in the terms of Redis.
type denied struct{ reason, context, object, user string }

const (
	maxDenials = 128 // acllog-max-len of Redis
	// If the same refusal happens again within sameDenial, its entry only counts up, as in Redis.
	sameDenial     = time.Minute
	maxDeniedBytes = 256 // limits an object and a user's name, because anybody may choose both
	shownDenials   = 10
)

func (d *denials) add(what denied, client string, now time.Time) {
	what.object = strings.Clone(what.object[:min(len(what.object), maxDeniedBytes)])
	what.user = strings.Clone(what.user[:min(len(what.user), maxDeniedBytes)])
	d.mu.Lock()
	defer d.mu.Unlock()
	var e denial
	i := slices.IndexFunc(d.list, func(e denial) bool { return e.denied == what && now.Sub(e.latest) <= sameDenial })
	if i >= 0 {
		e = d.list[i]
		d.list = slices.Delete(d.list, i, i+1)
	} else {
		e = denial{denied: what, id: d.lastID, first: now}
		d.lastID++
	}
	e.count, e.client, e.latest = e.count+1, client, now
	d.list = slices.Insert(d.list[:min(len(d.list), maxDenials-1)], 0, e)
}

// answer is the reply to ACL LOG [count | RESET].
func (d *denials) answer(args [][]byte, reader *acl.User, now time.Time) command.Reply {
	n := int64(shownDenials)
	switch len(args) {
	case 2:
	case 3:
		if command.IsWord(args[2], "RESET") {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.list = nil
			return command.OK()
		}
		var ok bool
		if n, ok = command.ParseInt(args[2]); !ok {
			return command.Err("ERR value is not an integer or out of range")
		}
	default:
		return command.WrongSubcommand("ACL", args[1])
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	replies := make([]command.Reply, min(max(n, 0), int64(len(d.list))))
	for i := range replies {
		replies[i] = d.list[i].reply(reader, now)
	}
	return command.Array(replies...)
}

func (e *denial) reply(reader *acl.User, now time.Time) command.Reply {
	object := e.object
	if e.reason == "key" && !e.keyIsOpenTo(reader) {
		object = redacted
	}
	return command.Map(
		command.BulkString("count"), command.Int(e.count),
		command.BulkString("reason"), command.BulkString(e.reason),
		command.BulkString("context"), command.BulkString(e.context),
		command.BulkString("object"), command.BulkString(object),
		command.BulkString("username"), command.BulkString(e.user),
		command.BulkString("age-seconds"), command.Double(float64(now.Sub(e.latest).Milliseconds())/1000),
		command.BulkString("client-info"), command.BulkString(e.client),
		command.BulkString("entry-id"), command.Int(e.id),
		command.BulkString("timestamp-created"), command.Int(e.first.UnixMilli()),
		command.BulkString("timestamp-last-updated"), command.Int(e.latest.UnixMilli()),
	)
}

// inEtcd is the context of a refusal for one of etcd's keys.
const inEtcd = "etcd"

func (e *denial) keyIsOpenTo(reader *acl.User) bool {
	key := []byte(e.object)
	if e.context != inEtcd {
		return reader.ReadsAll() || reader.Sees(key) || reader != nil && reader.Name == e.user // that user has named the key
	}
	get := [][]byte{[]byte("ETCD"), []byte("GET"), key}
	spec, _ := command.Find(get[0])
	return reader != nil && reader.Check(spec, get) == nil
}

// deny notes a refusal for ACL LOG.
func (c *Client) deny(reason, context, object, user string) {
	line, multi := "addr="+c.from.Addr.String(), false
	if c.from.Describe != nil {
		line, multi = c.from.Describe()
	}
	if context == "" {
		if context = "toplevel"; multi {
			context = "multi"
		}
	}
	c.d.denials.add(denied{reason, context, object, user}, line, time.Now())
}

// deniedInScript finds in a script's error which command, key or channel was refused. The script
// runs on the leader, so other nodes learn of the refusal only from this text.
var deniedInScript = regexp.MustCompile(`(?s)^NOPERM ACL failure in script: User .* has no permissions to (?:run|access) the '(.*)' (command|key|channel)`)

// transaction is the row of the call that carries the commands of EXEC.
var transaction = command.TransactionCall(nil, nil).Spec

// noteScripts records what was refused to the client's scripts.
func (c *Client) noteScripts(calls []command.Call, replies []command.Reply) {
	if c.who.user == nil || c.who.user.Unlimited() && c.who.user.AllChannels() {
		return
	}
	for i := range replies {
		results := replies[i : i+1]
		if calls[i].Spec == transaction {
			results = resultsOf(&calls[i], replies[i])
		}
		for j := range results {
			if results[j].Outcome() != command.OutcomeDenied {
				continue
			}
			if found := deniedInScript.FindStringSubmatch(results[j].Text()); found != nil {
				c.deny(found[2], "lua", found[1], c.User())
			}
		}
	}
}

// resultsOf returns the replies of single commands that the reply to a transaction contains.
func resultsOf(call *command.Call, reply command.Reply) []command.Reply {
	if call.IsPreview() {
		p, _ := command.ParsePreview(&reply)
		reply = p.Reply
	}
	if _, failure, ok := command.ParseRollback(&reply); ok {
		return []command.Reply{failure}
	}
	return reply.Elems()
}
