package resp

// This file has CLIENT TRACKING and its relatives. The table of keys is in package pubsub.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// caching is what a tracking session remembers between commands.
type caching struct {
	asked bool // CLIENT CACHING applies to the next command or transaction
	wrote bool // a write has run since the last invalidations were rendered
}

// trackingCommand answers CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
func (c *session) trackingCommand(r dispatch.Request) {
	switch r.Spec().Name {
	case "client|tracking":
		if c.listening.headStart != nil {
			c.reply(c.trackInTransaction(r))
		} else {
			c.reply(c.clientTracking(r))
		}
	case "client|caching":
		c.reply(c.clientCaching(r.Args()[2]))
	case "client|getredir":
		c.reply(command.Int(redirection(c.listener.Tracking())))
	default:
		c.reply(c.trackingInfo())
	}
}

func redirection(t *pubsub.Tracking) int64 {
	if t == nil {
		return -1
	}
	return t.RedirectID
}

func (c *session) clientTracking(r dispatch.Request) command.Reply {
	args := r.Args()
	options, bad := c.trackingOptions(args[3:])
	switch {
	case bad != "":
		return command.Err("ERR " + bad)
	case command.IsWord(args[2], "OFF"):
		c.finishBatch()
		c.afterWrites()
		c.stopTracking()
		return command.OK()
	case !command.IsWord(args[2], "ON"):
		return errSyntax
	}
	if bad := joinOptions(&options, c.listener.Tracking()); bad != "" {
		return command.Err("ERR " + bad)
	}
	c.finishBatch() // the old options apply to the commands before this one
	if !c.client.MaySee(options.Prefixes) {
		return command.Err("NOPERM No permissions to access all keys with a prefix")
	}
	if refused := c.client.CheckListen(); refused != nil {
		return *refused
	}
	if options.Broadcast {
		c.catchUp()
	}
	c.listener.StartTracking(options)
	if c.client.Writer = 0; options.NoLoop {
		c.client.Writer = c.listener.Token()
	}
	return command.OK()
}

func (c *session) stopTracking() {
	c.listener.StopTracking()
	c.caching, c.client.Writer = caching{}, 0
}

// trackingOptions reads the arguments after ON or OFF.
func (c *session) trackingOptions(args [][]byte) (t pubsub.Tracking, bad string) {
	for i := 0; i < len(args); i++ {
		switch word, more := args[i], i+1 < len(args); {
		case command.IsWord(word, "REDIRECT") && more:
			i++
			id, ok := command.ParseInt(args[i])
			switch {
			case t.Redirect != nil:
				return t, "A client can only redirect to a single other client"
			case !ok:
				return t, "value is not an integer or out of range"
			}
			if t.Redirect, t.RedirectID = c.listenerOf(id), id; t.Redirect == nil {
				return t, "The client ID you want redirect to does not exist"
			}
		case command.IsWord(word, "PREFIX") && more:
			i++
			switch {
			case len(t.Prefixes) == pubsub.MaxPrefixes:
				return t, tooManyPrefixes
			case len(args[i]) > command.MaxKeyBytes:
				return t, fmt.Sprintf("the prefix of %d bytes is too long, the limit is %d", len(args[i]), command.MaxKeyBytes)
			}
			t.Prefixes = append(t.Prefixes, string(args[i]))
		case command.IsWord(word, "BCAST"):
			t.Broadcast = true
		case command.IsWord(word, "OPTIN"):
			t.OptIn = true
		case command.IsWord(word, "OPTOUT"):
			t.OptOut = true
		case command.IsWord(word, "NOLOOP"):
			t.NoLoop = true
		default:
			return t, "syntax error"
		}
	}
	return t, ""
}

var tooManyPrefixes = fmt.Sprintf("too many prefixes for one connection, the limit is %d", pubsub.MaxPrefixes)

// listenerOf returns the listener of the connection with an id, or nil. It must share this
// session's hub, and the Sentinel port has a hub of its own.
func (c *session) listenerOf(id int64) *pubsub.Listener {
	other := c.srv.session(id)
	if other == nil || other.sentinel != c.sentinel {
		return nil
	}
	return other.listener
}

// joinOptions checks new options against each other, and against the present ones, which may be
// nil. It adds the present prefixes to them. The texts are those of Redis.
func joinOptions(t, present *pubsub.Tracking) (bad string) {
	const offFirst = " before disabling tracking for this client, and then re-enabling it with a different mode."
	switch {
	case !t.Broadcast && len(t.Prefixes) > 0:
		return "PREFIX option requires BCAST mode to be enabled"
	case present != nil && present.Broadcast != t.Broadcast:
		return "You can't switch BCAST mode on/off" + offFirst
	case t.Broadcast && (t.OptIn || t.OptOut):
		return "OPTIN and OPTOUT are not compatible with BCAST"
	case t.OptIn && t.OptOut:
		return "You can't specify both OPTIN mode and OPTOUT mode"
	case present != nil && (t.OptIn && present.OptOut || t.OptOut && present.OptIn):
		return "You can't switch OPTIN/OPTOUT mode" + offFirst
	case !t.Broadcast:
		return ""
	}
	var had []string
	if present != nil {
		had = present.Prefixes
	}
	for i, prefix := range t.Prefixes {
		for j, other := range slices.Concat(had, t.Prefixes[i+1:]) {
			if strings.HasPrefix(prefix, other) || strings.HasPrefix(other, prefix) {
				which := map[bool]string{true: "an existing", false: "another provided"}[j < len(had)]
				return fmt.Sprintf("Prefix '%s' overlaps with %s prefix '%s'. Prefixes for a single client must not overlap.",
					command.Quote([]byte(prefix)), which, command.Quote([]byte(other)))
			}
		}
	}
	if len(t.Prefixes) == 0 {
		t.Prefixes = []string{""}
	}
	t.Prefixes = slices.Compact(slices.Sorted(slices.Values(append(t.Prefixes, had...))))
	if len(t.Prefixes) > pubsub.MaxPrefixes {
		return tooManyPrefixes
	}
	return ""
}

func (c *session) clientCaching(answer []byte) command.Reply {
	t, yes, no := c.listener.Tracking(), command.IsWord(answer, "YES"), command.IsWord(answer, "NO")
	switch {
	case t == nil:
		return command.Err("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	case yes && !t.OptIn:
		return command.Err("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case no && !t.OptOut:
		return command.Err("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !yes && !no:
		return errSyntax
	}
	c.caching.asked = true
	return command.OK()
}

func (c *session) trackingInfo() command.Reply {
	state := c.listener.State()
	t := state.Tracking
	var flags, prefixes []command.Reply
	flag := func(name string, set bool) {
		if set {
			flags = append(flags, command.BulkString(name))
		}
	}
	flag("off", t == nil)
	if t != nil {
		flag("on", true)
		flag("bcast", t.Broadcast)
		flag("optin", t.OptIn)
		flag("caching-yes", t.OptIn && c.caching.asked)
		flag("optout", t.OptOut)
		flag("caching-no", t.OptOut && c.caching.asked)
		flag("noloop", t.NoLoop)
		flag("broken_redirect", state.Broken)
		for _, prefix := range t.Prefixes {
			prefixes = append(prefixes, command.BulkString(prefix))
		}
	}
	return command.Map(
		command.BulkString("flags"), command.Set(flags...),
		command.BulkString("redirect"), command.Int(redirection(t)),
		command.BulkString("prefixes"), command.Array(prefixes...),
	)
}

// track is called before a command runs. It tracks the keys that the command reads: for EXEC those
// of the transaction, and for a script those that it declares.
//
// Invalidations are also sent while a command waits, and so before its reply. For such a command
// track returns the keys, which must go to Listener.Confirm after the reply.
func (c *session) track(r dispatch.Request) (awaited [][]byte) {
	t := c.listener.Tracking()
	if t == nil {
		return nil
	}
	requests, asked, waits := []dispatch.Request{r}, c.caching.asked, r.Blocks()
	if r.Spec().Name == "exec" {
		requests = c.tx.queued
	}
	for _, r := range requests {
		spec, args := r.Spec(), r.Args()
		asked = asked || spec.Name == "client|caching" && (t.OptIn && command.IsWord(args[2], "YES") || t.OptOut && command.IsWord(args[2], "NO"))
		if inner, ok := spec.Inner(args); ok {
			spec, args = inner.Spec, inner.Args
		}
		c.caching.wrote = c.caching.wrote || spec.Class == command.Write
		reads := spec.Script || spec.Class == command.Read
		if !reads || t.Broadcast || t.OptIn && !asked || t.OptOut && asked {
			continue
		}
		for i, access := range spec.KeysOf(args) {
			if !access.Prefix() && len(args[i]) <= command.MaxKeyBytes {
				c.listener.Track(args[i])
				if waits {
					awaited = append(awaited, args[i])
				}
			}
		}
	}
	return awaited
}

// endCaching is called after each command. As in Redis, CLIENT CACHING lasts until the end of a
// transaction, and outlasts the other subcommands of CLIENT.
func (c *session) endCaching(name []byte) {
	if c.caching.asked && !c.tx.open && !command.IsWord(name, "CLIENT") {
		c.caching.asked = false
	}
}

// afterWrites renders the invalidations that the client's own writes have caused, so that they
// leave with the replies. Otherwise the client could read an older value from its cache than it has
// just written. All replies must be rendered already.
func (c *session) afterWrites() {
	if !c.caching.wrote {
		return
	}
	c.caching.wrote = false
	if !c.listener.Tracking().NoLoop && c.listener.MayCache() && c.sync() != nil {
		c.listener.InvalidateAll()
	}
	c.render(c.listener.Subscribed())
}

// maxInvalidated limits the keys in one invalidation.
const maxInvalidated = 1000

// invalidation returns what the client gets for the first n messages, of which the first is about
// tracking. A RESP2 client gets nothing unless it is a subscriber.
func (c *session) invalidation(messages []pubsub.Message, subscribed bool) (out command.Reply, n int) {
	first, keys := messages[0].Kind, command.Nil()
	n = 1
	if first == pubsub.Invalid || first == pubsub.InvalidPrefix {
		for first == pubsub.InvalidPrefix && n < min(len(messages), maxInvalidated) && messages[n].Kind == first && messages[n].Pattern == messages[0].Pattern {
			n++
		}
		var names command.Strings
		for i := range n {
			names.Add(messages[i].Payload)
		}
		keys = names.Reply()
	}
	switch {
	case first == pubsub.RedirectBroken && c.proto == 3:
		out = push("tracking-redir-broken", command.Int(redirection(c.listener.Tracking())))
	case first == pubsub.RedirectBroken:
	case c.proto == 3:
		out = push("invalidate", keys)
	case subscribed:
		out = push("message", command.BulkString("__redis__:invalidate"), keys)
	}
	return out, n
}

// listenerFlags returns the flags of CLIENT LIST.
func listenerFlags(state pubsub.State) (flags string) {
	if state.Subscribed() {
		flags += "P"
	}
	if state.Tracking != nil {
		flags += "t"
	}
	if state.Broken {
		flags += "R"
	}
	if state.Tracking != nil && state.Tracking.Broadcast {
		flags += "B"
	}
	return cmp.Or(flags, "N")
}
