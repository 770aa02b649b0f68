package command

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// A node that does not lead forwards calls to the leader, and the leader sends the replies back.
// This is the binary form of both. Integers are uvarints, and signed integers are zigzag-encoded.
//
//	calls:   version(1) count { argc { len bytes }* }*        args[0] is the command's name
//	replies: version(1) count { reply }*
//	reply:   form<<5|kind then
//	         None, Nil, NilArray  nothing
//	         Simple, Error,
//	         Verbatim, Bulk       len bytes
//	         Int, Bool, Double    number (a Double by its bits)
//	         Array, Map, Set, Push  count { reply }*
//	         Strings              count len packed
//
// What a call has besides its arguments travels in and before its name. Each part may be missing.
// The calls in a transaction have the same names, and no tickets.
//
//	ticket    an argument before the name:  0x00 number key         see Call.Once
//	pop       in place of a ticket:  0x11 pop                       see delivery.Pop
//	          with a ticket, in place of the caller:  " " 0x11 hex  see nameWithPop
//	name      writer database command caller
//	writer    0x10, then 8 bytes, big-endian                        see Call.WrittenBy
//	database  one byte, from 1 to 15
//	caller    " " user " " limited " " address [" " id]             see Call.By
//
// Before the decoder allocates memory for a count or a length, it checks that enough bytes are
// left.
const codecVersion = 1

// maxReplyDepth limits nesting. The deepest reply is that of a transaction with a script that
// returns a table of 100 levels.
const maxReplyDepth = 128

var errTruncated = errors.New("truncated")

// AppendCalls appends the binary form of calls to dst.
func AppendCalls(dst []byte, calls []Call) []byte {
	dst = append(dst, codecVersion)
	dst = binary.AppendUvarint(dst, uint64(len(calls)))
	for i := range calls {
		if t := calls[i].ticket; t != nil {
			dst = appendTicket(binary.AppendUvarint(dst, uint64(len(calls[i].Args)+1)), t)
		} else if pop := calls[i].Pop; pop != nil {
			dst = appendBytes(binary.AppendUvarint(dst, uint64(len(calls[i].Args)+1)), pop.Append([]byte{popTag}))
		} else {
			dst = binary.AppendUvarint(dst, uint64(len(calls[i].Args)))
		}
		name := calls[i].sentName()
		if pop := calls[i].Pop; pop != nil && calls[i].IsOnce() {
			name = nameWithPop(name, pop)
		}
		dst = appendBytes(dst, name)
		for _, arg := range calls[i].Args[1:] {
			dst = appendBytes(dst, arg)
		}
	}
	return dst
}

// ParseCalls is the inverse of AppendCalls. The arguments are parts of b. ParseCalls refuses more
// than maxBytes bytes, a command that is not in the table, and a wrong number of arguments.
func ParseCalls(b []byte, maxBytes int) ([]Call, error) {
	if len(b) > maxBytes {
		return nil, fmt.Errorf("parse calls: %d bytes, the limit is %d", len(b), maxBytes)
	}
	d := decoder{rest: b}
	d.version()
	n := d.count(2) // a call takes at least two bytes: argc, and the length of the name
	calls := make([]Call, 0, n)
	for range n {
		argc := d.count(1)
		args := make([][]byte, 0, argc)
		for range argc {
			args = append(args, d.bytes())
		}
		if d.err != nil {
			break
		}
		ticket, args, err := cutTicket(args)
		if err != nil {
			return nil, fmt.Errorf("parse calls: %w", err)
		}
		var pop *delivery.Pop
		if ticket == nil {
			if pop, args, err = cutPop(args); err != nil {
				return nil, fmt.Errorf("parse calls: %w", err)
			}
		}
		call, err := newCall(args)
		if err == nil && ticket != nil {
			pop, err = call.cutPopFromName()
		}
		if err != nil {
			return nil, fmt.Errorf("parse calls: %w", err)
		}
		calls = append(calls, call.Once(ticket))
		calls[len(calls)-1].Pop = pop
	}
	if err := d.end(); err != nil {
		return nil, fmt.Errorf("parse calls: %w", err)
	}
	return calls, nil
}

func newCall(args [][]byte) (Call, error) {
	if len(args) == 0 {
		return Call{}, errors.New("a call without a name")
	}
	writer, db, args := cutName(args)
	name, _, _ := bytes.Cut(args[0], []byte(" ")) // Call.By appends the caller after a space
	spec, ok := Find(name)
	if string(name) == delivery.Command {
		spec, ok = deliveryCommand, true
	}
	if !ok {
		return Call{}, fmt.Errorf("unknown command %q", quote(args[0], maxQuoted))
	}
	if spec.Carrier != nil {
		spec = spec.Carrier
	}
	if !spec.AcceptsArgs(len(args)) {
		return Call{}, fmt.Errorf("%s with %d arguments", spec.Name, len(args)-1)
	}
	if spec == transaction && modeOf(args[1]) == txReadPreview {
		spec = readPreview
	}
	spec, refused := spec.Sub(args)
	if refused != nil {
		return Call{}, errors.New(refused.text)
	}
	return Call{Spec: spec, Args: args, DB: db}.WrittenBy(writer), nil
}

// AppendReplies appends the binary form of rs to dst.
func AppendReplies(dst []byte, rs []Reply) []byte {
	dst = append(dst, codecVersion)
	dst = binary.AppendUvarint(dst, uint64(len(rs)))
	for i := range rs {
		dst = appendReply(dst, &rs[i])
	}
	return dst
}

func appendReply(dst []byte, r *Reply) []byte {
	dst = append(dst, byte(r.kind)|byte(r.form)<<formShift)
	switch r.kind {
	case KindNone, KindNil, KindNilArray:
	case KindSimple, KindError, KindVerbatim:
		dst = binary.AppendUvarint(dst, uint64(len(r.text)))
		dst = append(dst, r.text...)
	case KindBulk:
		dst = appendBytes(dst, r.data)
	case KindInt, KindBool, KindDouble:
		dst = binary.AppendVarint(dst, r.num)
	case KindArray, KindMap, KindSet, KindPush:
		dst = binary.AppendUvarint(dst, uint64(len(r.elems)))
		for i := range r.elems {
			dst = appendReply(dst, &r.elems[i])
		}
	case KindStrings:
		dst = binary.AppendUvarint(dst, uint64(r.num))
		dst = appendBytes(dst, r.data)
	}
	return dst
}

func appendBytes(dst, b []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b)))
	return append(dst, b...)
}

// ParseReplies is the inverse of AppendReplies. The replies refer to parts of b.
func ParseReplies(b []byte) ([]Reply, error) {
	d := decoder{rest: b}
	d.version()
	rs := d.replies(d.count(1), maxReplyDepth)
	if err := d.end(); err != nil {
		return nil, fmt.Errorf("parse replies: %w", err)
	}
	return rs, nil
}

// writerMark begins the name of a call that has a writer. Lower first bytes are those of tickets
// and databases.
const writerMark = 0x10

// sentName returns the name of a call together with its writer and its database.
func (c *Call) sentName() []byte {
	var name []byte
	if c.writer != 0 {
		name = binary.BigEndian.AppendUint64([]byte{writerMark}, c.writer)
	}
	if c.DB != 0 {
		name = append(name, byte(c.DB))
	}
	if name == nil {
		return c.Args[0]
	}
	return append(name, c.Args[0]...)
}

// cutName is the inverse of sentName. It does not modify args.
func cutName(args [][]byte) (writer uint64, db int, rest [][]byte) {
	name := args[0]
	if len(name) > 9 && name[0] == writerMark {
		writer, name = binary.BigEndian.Uint64(name[1:]), name[9:]
	}
	if len(name) > 0 && name[0] > 0 && name[0] < keyspace.Databases {
		db, name = int(name[0]), name[1:]
	}
	if len(name) == len(args[0]) {
		return 0, 0, args
	}
	return writer, db, append([][]byte{name}, args[1:]...)
}

func appendTicket(dst []byte, t *receipt.Ticket) []byte {
	arg := binary.AppendUvarint(make([]byte, 1, 64), t.Number)
	return appendBytes(dst, append(arg, t.Key...))
}

// cutTicket takes the ticket from the arguments of a forwarded call, if they have one.
func cutTicket(args [][]byte) (t *receipt.Ticket, rest [][]byte, err error) {
	if len(args) == 0 || len(args[0]) == 0 || args[0][0] != 0 {
		return nil, args, nil
	}
	d := decoder{rest: args[0][1:]}
	number := d.uvarint()
	if number == 0 || keyspace.ReceiptKind(d.rest) != keyspace.ClientReceipts {
		return nil, nil, errors.New("a ticket cannot be read")
	}
	return &receipt.Ticket{Key: d.rest, Number: number}, args[1:], nil
}

// By returns the call with its caller, so that the leader knows who runs the script. The caller is
// appended to the command's name, after a space. A node refuses such a name from a client.
func (c Call) By(who Caller) Call {
	c.Args = slices.Clone(c.Args)
	name, _, _ := strings.Cut(c.Spec.Name, "|") // a subcommand stays the next argument
	c.Args[0] = fmt.Appendf(nil, "%s %s %t %s", name, who.User, who.Limited, who.Addr)
	if who.ID != "" {
		c.Args[0] = fmt.Appendf(c.Args[0], " %s", who.ID)
	}
	return c
}

// Caller returns the caller that By has added. A script without a caller may do everything.
func (c *Call) Caller() (who Caller) {
	if parts := strings.SplitN(string(c.Args[0]), " ", 4); len(parts) == 4 {
		who = Caller{User: parts[1], Limited: parts[2] != "false"}
		who.Addr, who.ID, _ = strings.Cut(parts[3], " ")
	}
	return who
}

// decoder reads the values of a message in order. After the first error it returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
	d.rest = nil
}

func (d *decoder) version() {
	if v := d.byte(); v != codecVersion {
		d.fail(fmt.Errorf("version %d, this node speaks %d", v, codecVersion)) // fail keeps an earlier error of d.byte
	}
}

func (d *decoder) byte() byte {
	if len(d.rest) == 0 {
		d.fail(errTruncated)
		return 0
	}
	c := d.rest[0]
	d.rest = d.rest[1:]
	return c
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail(errTruncated)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 {
		d.fail(errTruncated)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// count reads how many items follow. Each of them takes at least size bytes.
func (d *decoder) count(size int) int {
	n := d.uvarint()
	if n > uint64(len(d.rest)/size) {
		d.fail(errTruncated)
		return 0
	}
	return int(n)
}

func (d *decoder) bytes() []byte {
	n := d.count(1)
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) end() error {
	if d.err == nil && len(d.rest) > 0 {
		d.err = fmt.Errorf("%d bytes too many", len(d.rest))
	}
	return d.err
}

// replies reads n replies. It does not allocate memory for all of them at once: n may be wrong, and
// a reply of one byte takes 80 bytes of memory.
func (d *decoder) replies(n, depth int) []Reply {
	if depth == 0 {
		d.fail(errors.New("replies are nested too deep"))
		return nil
	}
	rs := make([]Reply, 0, min(n, 1024))
	for range n {
		rs = append(rs, d.reply(depth))
		if d.err != nil {
			return nil
		}
	}
	return rs
}

func (d *decoder) reply(depth int) Reply {
	first := d.byte()
	r := Reply{kind: Kind(first & (1<<formShift - 1)), form: form(first >> formShift)}
	switch r.kind {
	case KindNone, KindNil, KindNilArray:
	case KindError:
		shape := r.form
		r = decodeError(string(d.bytes()))
		r.form = shape
	case KindSimple, KindVerbatim:
		r.text = string(d.bytes())
	case KindBulk:
		r.data = d.bytes()
	case KindInt, KindBool, KindDouble:
		r.num = d.varint()
	case KindArray, KindMap, KindSet, KindPush:
		r.elems = d.replies(d.count(1), depth-1)
		if r.kind == KindMap && len(r.elems)%2 != 0 {
			d.fail(errors.New("a map with a key and no value"))
		}
	case KindStrings:
		r.num, r.data = d.strings()
	default:
		d.fail(fmt.Errorf("unknown kind of reply %d", r.kind))
	}
	if r.form != formPlain && !r.wellFormed() {
		d.fail(fmt.Errorf("a reply of kind %d lacks what its form %d needs", r.kind, r.form))
	}
	return r
}

// strings reads packed strings and checks them, because Reply.All trusts them.
func (d *decoder) strings() (n int64, packed []byte) {
	count := d.uvarint()
	packed = d.bytes()
	inner := decoder{rest: packed}
	for seen := uint64(0); len(inner.rest) > 0; seen++ {
		inner.bytes()
		if seen == count {
			inner.fail(errors.New("more strings than counted"))
		}
		n++
	}
	if inner.err != nil || uint64(n) != count {
		d.fail(errors.New("packed strings do not match their count"))
		return 0, nil
	}
	return n, packed
}
