package command

// This file has XGROUP, XACK, XPENDING, XCLAIM and XAUTOCLAIM.

import (
	"fmt"
	"math"
	"strconv"
)

const (
	watchSeesGroups = differs("Changing a group aborts transactions that WATCH its stream.")
	claimsQuietly   = "The user needs the right to read the key. " + watchSeesGroups
)

var streamGroupRows = []*Spec{
	explained(container(row("xgroup", -2, Connection, "", noKeys, "stream", "5.0.0", "subcommand [argument ...]", "Manage the consumer groups of a stream.", nil),
		row("xgroup|create", -5, Write, grow, subKey(appends), "stream", "5.0.0", "key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]", "Create a consumer group.", runXGroupCreate, differs("The name of a group has at most 1,024 bytes.")),
		row("xgroup|createconsumer", 5, Write, grow, subKey(flagRW|flagInsert), "stream", "6.2.0", "key group consumer", "Add a consumer to a group.", runXGroupCreateConsumer, differs("The name of a consumer has at most 1,024 bytes.")),
		row("xgroup|delconsumer", 5, Write, write, subKey(flagRW|flagDelete), "stream", "5.0.0", "key group consumer", "Remove a consumer and its pending entries from a group.", runXGroupDelConsumer, watchSeesGroups),
		row("xgroup|destroy", 4, Write, write, subKey(flagRW|flagDelete), "stream", "5.0.0", "key group", "Remove a consumer group.", runXGroupDestroy, watchSeesGroups),
		row("xgroup|setid", -5, Write, write, subKey(updates), "stream", "5.0.0", "key group id|$ [ENTRIESREAD entries-read]", "Set the id after which a group delivers entries.", runXGroupSetID, watchSeesGroups))),
	row("xack", -4, Write, writeFast, oneKey(updates), "stream", "5.0.0", "key group id [id ...]", "Acknowledge pending entries of a group.", runXAck, watchSeesGroups),
	row("xpending", -3, Read, read, oneKey(reads), "stream", "5.0.0", "key group [[IDLE min-idle-time] start end count [consumer]]", "Count or list the entries that a group has delivered and nobody has acknowledged.", runXPending),
	row("xclaim", -6, Write, writeFast, oneKey(changes), "stream", "5.0.0", "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]", "Give pending entries to another consumer.", runXClaim, claimsQuietly),
	row("xautoclaim", -6, Write, writeFast, oneKey(takes), "stream", "6.2.0", "key group consumer min-idle-time start [COUNT count] [JUSTID]", "Find entries that have been pending for long, and give them to a consumer.", runXAutoClaim, claimsQuietly),
}

var errGroupNeedsKey = Err("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.")

func noKeyOrGroup(key, name []byte) Reply {
	return Err(fmt.Sprintf("NOGROUP No such key '%s' or consumer group '%s'", quote(key, maxOption), quote(name, maxOption)))
}

func noGroup(key, name []byte) Reply {
	return Err(fmt.Sprintf("NOGROUP No such consumer group '%s' for key name '%s'", quote(name, maxOption), quote(key, maxOption)))
}

// openGroup opens the group args[2] of the stream args[1], or ends the command.
func openGroup(tx Tx, args [][]byte) *group {
	g, found := openStream(tx, args[1]).group(args[2])
	if !found {
		panic(noKeyOrGroup(args[1], args[2]))
	}
	return g
}

// openManagedGroup is openGroup for a subcommand of XGROUP.
func openManagedGroup(tx Tx, args [][]byte) *group {
	s := openStream(tx, args[2])
	g, found := s.group(args[3])
	switch {
	case !s.exists():
		panic(errGroupNeedsKey)
	case !found:
		panic(noGroup(args[2], args[3]))
	}
	return g
}

// parseGroupOptions reads the options of XGROUP CREATE and SETID.
func parseGroupOptions(args [][]byte) (entriesRead int64, create bool) {
	entriesRead = unknownCount
	for rest := args[5:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case IsWord(rest[0], "MKSTREAM") && IsWord(args[1], "CREATE"):
			create = true
		case IsWord(rest[0], "ENTRIESREAD") && len(rest) > 1:
			rest = rest[1:]
			if entriesRead = integer(rest[0]); entriesRead < unknownCount {
				panic(Err("ERR value for ENTRIESREAD must be positive or -1"))
			}
		default:
			panic(WrongSubcommand("xgroup", args[1]))
		}
	}
	return entriesRead, create
}

func runXGroupCreate(tx Tx, args [][]byte) Reply {
	entriesRead, create := parseGroupOptions(args)
	s := openStream(tx, args[2])
	last := s.last
	switch {
	case !create && !s.exists():
		return errGroupNeedsKey
	case len(args) > 8:
		return WrongSubcommand("xgroup", args[1])
	case !IsWord(args[4], "$"):
		last = idArg(args[4], 0)
	}
	if _, found := s.group(args[3]); found {
		return Err("BUSYGROUP Consumer Group name already exists")
	}
	s.addGroup(args[3], last, entriesRead)
	s.save()
	s.notify("xgroup-create")
	return OK()
}

func runXGroupSetID(tx Tx, args [][]byte) Reply {
	entriesRead, _ := parseGroupOptions(args)
	g := openManagedGroup(tx, args)
	if len(args) > 7 {
		return WrongSubcommand("xgroup", args[1])
	}
	if g.last, g.read = g.stream.last, entriesRead; !IsWord(args[4], "$") {
		g.last = idOrEdge(args[4], 0)
	}
	g.store()
	g.saveIfChanged()
	g.stream.notify("xgroup-setid")
	return OK()
}

func runXGroupDestroy(tx Tx, args [][]byte) Reply {
	s := openStream(tx, args[2])
	g, found := s.group(args[3])
	switch {
	case !s.exists():
		return errGroupNeedsKey
	case !found:
		return Int(0)
	}
	g.destroy()
	s.save()
	s.notify("xgroup-destroy")
	return Int(1)
}

func runXGroupCreateConsumer(tx Tx, args [][]byte) Reply {
	g := openManagedGroup(tx, args)
	if g.join(args[4]); !g.joined {
		return Int(0)
	}
	g.saveIfChanged()
	return Int(1)
}

func runXGroupDelConsumer(tx Tx, args [][]byte) Reply {
	g := openManagedGroup(tx, args)
	c, found := g.consumer(args[4])
	if !found {
		return Int(0)
	}
	n := g.dismiss(c)
	g.saveIfChanged()
	g.stream.notify("xgroup-delconsumer")
	return Int(n)
}

func runXAck(tx Tx, args [][]byte) Reply {
	g, found := openStream(tx, args[1]).group(args[2])
	if !found {
		return Int(0)
	}
	var n int64
	for _, id := range idArgs(args[3:]) {
		if p, found := g.pending(id); found {
			g.release(p)
			n++
		}
	}
	g.saveIfChanged()
	return Int(n)
}

func runXPending(tx Tx, args [][]byte) Reply {
	if len(args) == 3 {
		return pendingSummary(openGroup(tx, args))
	}
	if len(args) < 6 || len(args) > 9 {
		return errSyntax
	}
	rest, minIdle := args[3:], int64(0)
	if IsWord(rest[0], "IDLE") {
		if minIdle, rest = integer(rest[1]), rest[2:]; len(rest) < 3 {
			return errSyntax
		}
	}
	count := integer(rest[2])
	from, to := startID(rest[0]), endID(rest[1])
	g := openGroup(tx, args)
	all := g.allPending(from, to, max(count, 1))
	if len(rest) > 3 {
		c, found := g.consumer(rest[3])
		if !found {
			return Array()
		}
		all = g.pendingOf(c, from, to, max(count, 1))
	}
	var size streamReplySize
	var list []Reply
	now := tx.Now()
	for p := range all {
		if int64(len(list)) >= count {
			break
		}
		if p.idle(now) >= minIdle {
			list = append(list, size.counted(Array(p.id.reply(), Bulk(p.owner), Int(p.idle(now)), Int(p.deliveries))))
		}
	}
	return Array(list...)
}

func pendingSummary(g *group) Reply {
	n := g.countPending()
	if n == 0 {
		return Array(Int(0), Nil(), Nil(), NilArray())
	}
	var size streamReplySize
	var owners []Reply
	for c := range g.consumers() {
		if owned := g.countPendingOf(c); owned > 0 {
			owners = append(owners, size.counted(Array(Bulk(c.name), BulkString(strconv.FormatInt(owned, 10)))))
		}
	}
	first, last := g.pendingEnds()
	return Array(Int(n), first.reply(), last.reply(), Array(owners...))
}

// claim is a call of XCLAIM or XAUTOCLAIM.
type claim struct {
	group         *group
	by            *consumer
	minIdle       int64
	now           int64
	delivered     int64 // the time that claimed entries get
	deliveries    int64 // the count that they get; if negative, they count on
	force, justID bool

	size             streamReplySize
	claimed, removed []Reply
}

// try claims an entry if it has been pending for long enough. If the entry has been removed from
// the stream, it stops being pending.
func (c *claim) try(p pending, isPending bool) {
	exists := c.group.stream.hasEntry(p.id)
	switch {
	case !exists && isPending:
		c.group.release(p)
		c.removed = append(c.removed, c.size.counted(p.id.reply()))
		return
	case !exists, !isPending && !c.force, isPending && p.idle(c.now) < c.minIdle:
		return
	case !isPending:
		p.deliveries = 1
	}
	if c.justID {
		c.claimed = append(c.claimed, c.size.counted(p.id.reply()))
	} else {
		e, _ := c.group.stream.entry(p.id)
		c.claimed, p.deliveries = append(c.claimed, c.size.entry(e)), oneMore(p.deliveries)
	}
	if c.deliveries >= 0 {
		p.deliveries = c.deliveries
	}
	c.group.assign(p, c.by, c.delivered, p.deliveries)
}

func (c *claim) save() {
	if len(c.claimed) > 0 {
		c.group.touch(c.by, true)
	} else {
		c.group.askedInVain(c.by)
	}
	c.group.saveIfChanged()
}

// claimNumber is integer with the error that Redis has for this argument.
func claimNumber(arg []byte, what, name string) int64 {
	n, ok := ParseInt(arg)
	if !ok {
		panic(Err("ERR Invalid " + what + " argument for " + name))
	}
	return n
}

func runXClaim(tx Tx, args [][]byte) Reply {
	g := openGroup(tx, args)
	c := claim{group: g, minIdle: claimNumber(args[4], "min-idle-time", "XCLAIM"), now: tx.Now(), delivered: tx.Now(), deliveries: -1}
	var ids []streamID
	for _, arg := range args[5:] {
		id, ok := parseStreamID(arg, 0)
		if !ok {
			break
		}
		ids = append(ids, id)
	}
	if last := c.parseOptions(tx, args[5+len(ids):]); g.last.less(last) {
		g.last = last
		g.store()
	}
	c.by = g.join(args[3])
	for _, id := range ids {
		c.try(g.pending(id))
	}
	c.save()
	return Array(c.claimed...)
}

// parseOptions reads the options of XCLAIM, and returns the id of LASTID. As in Redis, a time in
// the future or before 1970 stands for the present.
func (c *claim) parseOptions(tx Tx, rest [][]byte) (last streamID) {
	deliveredAgo := func(ms int64) {
		if c.delivered = c.now; 0 <= ms && ms <= toUnix(tx, c.now) {
			c.delivered -= ms
		}
	}
	for ; len(rest) > 0; rest = rest[1:] {
		switch word := rest[0]; {
		case IsWord(word, "FORCE"):
			c.force = true
			continue
		case IsWord(word, "JUSTID"):
			c.justID = true
			continue
		case IsWord(word, "IDLE") && len(rest) > 1:
			deliveredAgo(claimNumber(rest[1], "IDLE option", "XCLAIM"))
		case IsWord(word, "TIME") && len(rest) > 1:
			deliveredAgo(toUnix(tx, c.now) - max(claimNumber(rest[1], "TIME option", "XCLAIM"), -1))
		case IsWord(word, "RETRYCOUNT") && len(rest) > 1:
			c.deliveries = claimNumber(rest[1], "RETRYCOUNT option", "XCLAIM")
		case IsWord(word, "LASTID") && len(rest) > 1:
			last = idArg(rest[1], 0)
		default:
			panic(Err(fmt.Sprintf("ERR Unrecognized XCLAIM option '%s'", quote(word, maxOption))))
		}
		rest = rest[1:]
	}
	return last
}

// runXAutoClaim looks at no more than ten pending entries for each that it may return.
func runXAutoClaim(tx Tx, args [][]byte) Reply {
	c := claim{minIdle: claimNumber(args[4], "min-idle-time", "XAUTOCLAIM"), now: tx.Now(), delivered: tx.Now(), deliveries: -1}
	from, count := startID(args[5]), int64(100)
	for rest := args[6:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case IsWord(rest[0], "COUNT") && len(rest) > 1:
			rest = rest[1:]
			var ok bool
			if count, ok = ParseInt(rest[0]); !ok || count < 1 || count > math.MaxInt64/streamIDBytes {
				return Err("ERR COUNT must be > 0")
			}
		case IsWord(rest[0], "JUSTID"):
			c.justID = true
		default:
			return errSyntax
		}
	}
	c.group = openGroup(tx, args)
	c.by = c.group.join(args[3])
	p, more := firstItem(c.group.allPending(from, maxStreamID, 1))
	for looks := 10 * count; more && looks > 0 && int64(len(c.claimed)+len(c.removed)) < count; looks-- {
		c.try(p, true)
		if from, more = p.id.next(); more {
			p, more = firstItem(c.group.allPending(from, maxStreamID, 1))
		}
	}
	if c.save(); !more {
		p.id = streamID{}
	}
	return Array(p.id.reply(), Array(c.claimed...), Array(c.removed...))
}
