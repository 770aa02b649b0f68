package executor

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// Besides plain calls, a follower has these requests to its leader. Their first byte differs from
// that of command.AppendCalls. Numbers are uvarints.
//
//	request                                  answer, after the status
//	askWrites  ticket counts calls           counts replies, or what statusHeld or statusRunning says
//	askSettle  ticket time 1                 counts replies, or nothing if nothing has run
//	askRenew   ticket address-of-client      the answer to askWrites, which may be statusRunning
//	askAwait   id clients waiters            nothing; statusRunning until that long command ends
//	askReads   calls                         replies; after statusHeld, the id comes first
//
//	ticket: number len key       counts: n { number of calls or replies of a batch }*
//
// statusParked may stand for any answer, also that to a plain request:
//
//	askPart  id offset                       the next bytes of that answer, without a status
//
// The calls of all batches, and their replies, are in the format of package command. As in a plain
// request, a batch gets the replies to a prefix, and the rest of it was certainly not executed.
const (
	askSettle byte = 0x82 + iota
	askWrites
	askRenew
	askAwait
	askReads
	askPart
)

// An answer begins with its status.
const (
	statusDone      byte = iota
	statusNotLeader      // nothing has run; the node does not lead, or cannot answer now
	statusInDoubt        // some writes may have been applied: settle the ticket
	statusNoReceipt      // nothing has run; receipts cannot tell what had run before
	statusRunning        // the first command of the only batch is long: send askRenew
	// statusHeld is statusDone, after the id of a long command and a byte for each batch. That byte
	// is 1 if nothing of the batch has run, and it must wait for the long command. An answer to
	// askReads has no such byte: the first read without a reply must wait.
	statusHeld
	// statusParked is followed by the id and the length of an answer that is too long for a
	// message.
	statusParked byte = 0xff
)

var errMalformed = errors.New("the message is malformed")

func appendTicket(dst []byte, t receipt.Ticket) []byte {
	dst = binary.AppendUvarint(dst, t.Number)
	return append(binary.AppendUvarint(dst, uint64(len(t.Key))), t.Key...)
}

// fields reads the parts of a message in order. After the first error it returns zeros.
type fields struct {
	rest []byte
	err  error
}

func (f *fields) fail() {
	f.rest = nil
	f.err = errMalformed
}

func (f *fields) number() uint64 {
	v, n := binary.Uvarint(f.rest)
	if n <= 0 {
		f.fail()
		return 0
	}
	f.rest = f.rest[n:]
	return v
}

// length reads the number of some things that follow, each of a byte or more.
func (f *fields) length() int {
	n := f.number()
	if n > uint64(len(f.rest)) {
		f.fail()
		return 0
	}
	return int(n)
}

func (f *fields) ticket() receipt.Ticket {
	t := receipt.Ticket{Number: f.number()}
	n := f.length()
	t.Key, f.rest = f.rest[:n:n], f.rest[n:]
	if t.Number == 0 || keyspace.ReceiptKind(t.Key) != keyspace.NodeReceipts {
		f.fail()
	}
	return t
}

func (f *fields) counts() []int {
	counts := make([]int, f.length())
	for i := range counts {
		counts[i] = f.length()
	}
	return counts
}

// split cuts a list into parts of the given lengths.
func split[T any](all []T, counts []int) ([][]T, error) {
	parts := make([][]T, len(counts))
	for i, n := range counts {
		if n > len(all) {
			return nil, errMalformed
		}
		parts[i], all = all[:n:n], all[n:]
	}
	if len(all) > 0 {
		return nil, errMalformed
	}
	return parts, nil
}

// join is the inverse of split. It appends the counts to dst.
func join[T any](dst []byte, parts [][]T) (_ []byte, all []T) {
	dst = binary.AppendUvarint(dst, uint64(len(parts)))
	total := 0
	for _, part := range parts {
		dst = binary.AppendUvarint(dst, uint64(len(part)))
		total += len(part)
	}
	all = make([]T, 0, total)
	for _, part := range parts {
		all = append(all, part...)
	}
	return dst, all
}

func encodeWrites(t receipt.Ticket, batches [][]command.Call, bytes int) []byte {
	req := make([]byte, 0, bytes+16*len(batches)+64)
	req = append(req, askWrites)
	req = appendTicket(req, t)
	req, calls := join(req, batches)
	return command.AppendCalls(req, calls)
}

// parseWrites reads what follows askWrites.
func parseWrites(req []byte) (receipt.Ticket, [][]command.Call, error) {
	f := fields{rest: req}
	t := f.ticket()
	counts := f.counts()
	if f.err != nil {
		return t, nil, f.err
	}
	calls, err := parseCalls(f.rest)
	if err != nil {
		return t, nil, err
	}
	batches, err := split(calls, counts)
	return t, batches, err
}

// appendResults appends the replies of several batches, for an answer or a receipt.
func appendResults(dst []byte, results [][]command.Reply, large *largeReplies) []byte {
	dst, replies := join(dst, results)
	return appendReplies(dst, replies, large)
}

// parseResults is the inverse of appendResults. It checks that the replies suit the batches.
func parseResults(b []byte, batches [][]command.Call) ([][]command.Reply, error) {
	if len(b) == 0 {
		return make([][]command.Reply, len(batches)), nil
	}
	f := fields{rest: b}
	counts := f.counts()
	if f.err != nil || len(counts) != len(batches) {
		return nil, errMalformed
	}
	for i, n := range counts {
		if n > len(batches[i]) {
			return nil, fmt.Errorf("%d replies to %d commands", n, len(batches[i]))
		}
	}
	replies, err := command.ParseReplies(f.rest)
	if err != nil {
		return nil, err
	}
	return split(replies, counts)
}
