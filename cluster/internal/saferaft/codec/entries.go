package codec

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/buffer"
)

// The binary form of AppendEntries. Each number is a uvarint, and each [field] is its length and
// its bytes:
//
//	request  0xEE | protocol version | term | previous index | previous term | commit index |
//	         number of entries | [id] | [address] | [leader] | entries
//	entry    index | term | type | [data] | [extensions]
//	answer   term | last index | flags | [why the request was refused]
//
// An entry's AppendedAt is left out, because the log does not store it.
const (
	// Magic is none of the types with which raft's transport begins a request.
	Magic = 0xEE

	flagSuccess        = 1 << 0
	flagNoRetryBackoff = 1 << 1
	flagRefused        = 1 << 2

	MaxEntries    = 1024      // the most that raft can be told to send
	MaxEntryBytes = 128 << 20 // for data or extensions; the engine stores 80 MiB in one entry
	maxTextBytes  = 4 << 10   // for an id or a refusal
)

var errMalformed = errors.New("malformed AppendEntries")

// WriteRequest sends a request.
func WriteRequest(w *bufio.Writer, req *raft.AppendEntriesRequest) error {
	_ = w.WriteByte(Magic) // Flush returns the first error
	writeNumbers(w, uint64(req.ProtocolVersion), req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex, uint64(len(req.Entries)))
	writeFields(w, req.ID, req.Addr, req.Leader) //nolint:staticcheck // raft still sets Leader
	for _, e := range req.Entries {
		writeNumbers(w, e.Index, e.Term, uint64(e.Type))
		writeFields(w, e.Data, e.Extensions)
	}
	return w.Flush()
}

// ReadRequest reads a request. It returns io.EOF only if the connection ends before the first byte.
func ReadRequest(in *bufio.Reader, maxEntryBytes uint64) (*raft.AppendEntriesRequest, error) {
	magic, err := in.ReadByte()
	if err != nil {
		return nil, err
	}
	if magic != Magic {
		return nil, fmt.Errorf("%w: it begins with %#x", errMalformed, magic)
	}
	r, req := fieldReader{in: in}, new(raft.AppendEntriesRequest)
	req.ProtocolVersion = raft.ProtocolVersion(r.upTo(math.MaxUint8))
	req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = r.number(), r.number(), r.number(), r.number()
	entries := r.upTo(MaxEntries)
	req.ID, req.Addr = r.field(maxTextBytes), r.field(maxTextBytes)
	req.Leader = r.field(maxTextBytes) //nolint:staticcheck // raft still sets Leader
	for ; entries > 0 && r.err == nil; entries-- {
		req.Entries = append(req.Entries, &raft.Log{
			Index: r.number(), Term: r.number(), Type: raft.LogType(r.upTo(math.MaxUint8)),
			Data: r.field(maxEntryBytes), Extensions: r.field(maxEntryBytes),
		})
	}
	if r.err != nil {
		return nil, r.err
	}
	return req, nil
}

// WriteAnswer sends raft's answer, or a refusal.
func WriteAnswer(w *bufio.Writer, answer raft.RPCResponse) error {
	var term, last, flags uint64
	var refusal []byte
	if answer.Error != nil {
		flags, refusal = flagRefused, []byte(answer.Error.Error())
	} else if resp, ok := answer.Response.(*raft.AppendEntriesResponse); ok {
		term, last = resp.Term, resp.LastLog
		if resp.Success {
			flags |= flagSuccess
		}
		if resp.NoRetryBackoff {
			flags |= flagNoRetryBackoff
		}
	}
	writeNumbers(w, term, last, flags)
	writeFields(w, refusal[:min(len(refusal), maxTextBytes)])
	return w.Flush()
}

// ReadAnswer reads an answer. It sets resp only if both results are nil.
func ReadAnswer(in *bufio.Reader, resp *raft.AppendEntriesResponse) (refusal, err error) {
	r := fieldReader{in: in}
	term, last, flags, text := r.number(), r.number(), r.upTo(flagRefused), r.field(maxTextBytes)
	switch {
	case r.err != nil:
		return nil, r.err
	case flags == flagRefused:
		return errors.New(string(text)), nil
	}
	*resp = raft.AppendEntriesResponse{Term: term, LastLog: last, Success: flags&flagSuccess != 0, NoRetryBackoff: flags&flagNoRetryBackoff != 0}
	return nil, nil
}

func writeNumbers(w *bufio.Writer, numbers ...uint64) {
	b := w.AvailableBuffer()
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	_, _ = w.Write(b) // Flush returns the first error
}

func writeFields(w *bufio.Writer, fields ...[]byte) {
	for _, field := range fields {
		writeNumbers(w, uint64(len(field)))
		_, _ = w.Write(field) // Flush returns the first error
	}
}

// fieldReader reads the parts of one message. After an error, it returns zero values.
type fieldReader struct {
	in  *bufio.Reader
	err error
}

func (r *fieldReader) number() uint64 { return r.upTo(math.MaxUint64) }

func (r *fieldReader) upTo(limit uint64) uint64 {
	if r.err != nil {
		return 0
	}
	n, err := binary.ReadUvarint(r.in)
	if err == nil && n > limit {
		err = fmt.Errorf("%w: it has %d where the limit is %d", errMalformed, n, limit)
	}
	if err != nil {
		r.fail(err)
		return 0
	}
	return n
}

// field gives each field memory of its own, because the log's cache keeps entries one by one.
func (r *fieldReader) field(maxBytes uint64) []byte {
	size := int(r.upTo(maxBytes))
	if size == 0 {
		return nil
	}
	field := buffer.Grow(nil, size)[:size]
	if _, err := io.ReadFull(r.in, field); err != nil {
		r.fail(err)
		return nil
	}
	return field
}

func (r *fieldReader) fail(err error) {
	r.err = err
	if errors.Is(err, io.EOF) {
		r.err = io.ErrUnexpectedEOF
	}
}
