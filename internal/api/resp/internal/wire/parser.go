// Package wire reads and writes the Redis protocol, RESP2 and RESP3: a Parser finds the commands in
// the input, and a Writer renders replies and writes them.
package wire

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/buffer"
)

const (
	// minBuffer and maxBuffer limit the read buffer. It starts at 16 KiB, doubles when a read fills
	// it, and shrinks when the client has become quiet.
	minBuffer = 16 << 10
	maxBuffer = 1 << 20
	// maxLine is Redis's PROTO_INLINE_MAX_SIZE: an inline command, or a line with a number, has at
	// most 64 KiB.
	maxLine = 64 << 10
	// maxArgs is how many arguments a command may announce, 1024·1024 as in Redis 6 and older.
	maxArgs = 1 << 20
	// maxSkipped is the longest argument that the parser reads and discards, so that the client
	// gets a refusal and stays connected.
	maxSkipped = 64 << 20
	// ArgOverhead is what an argument costs beside its bytes: the slice that points at them.
	ArgOverhead = 24
	// An argument of directBytes or more that has not arrived completely is gathered in memory of
	// its own, instead of the read buffer.
	directBytes = 7 << 10
	// directStep is the first allocation for such an argument. The memory doubles as the bytes
	// arrive, so a client that only announces a long argument takes little memory.
	directStep = 64 << 10
	// partArgs is how many arguments of a long command Next reads before it returns Part.
	partArgs = 4096
	// unauthenticatedArgs and unauthenticatedArgBytes limit the commands of a client that has not
	// logged in, as in Redis.
	unauthenticatedArgs     = 10
	unauthenticatedArgBytes = 16 << 10
	// minChunk and maxChunk limit one allocation for the bytes of small arguments.
	minChunk = 2 << 10
	maxChunk = 32 << 10
)

// Event is what the parser found.
type Event uint8

// The events.
const (
	More    Event = iota // the parser needs more input
	Part                 // the parser has read some arguments of a long command; call Next again
	Command              // Parser.Args is a command
	Refused              // Parser.Refusal is the reply to a command that was skipped
)

// Parser turns the bytes of a connection into commands: "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", or
// inline, "GET k\r\n". The caller reads into Space, reports with Filled how much it has read, and
// calls Next until it returns More. The parser's memory grows with the bytes that have arrived, not
// with the lengths that the client announces.
//
// An error of Next is the text of a protocol error. The caller must then close the connection.
type Parser struct {
	argBytes        int  // a longer argument is skipped, and the command refused
	hardArgBytes    int  // a longer argument is a protocol error
	commandBytes    int  // the limit for all arguments of a command, with overhead; a larger command is refused
	Unauthenticated bool // the client has not logged in

	buf   []byte
	r, w  int // buf[r:w] is unread
	full  bool
	quiet int // consecutive reads that used little of the buffer

	readsDirect bool // the last Space is a part of direct, and not of buf

	left    int    // arguments that are still to come; 0 between commands
	bulk    int    // length of the argument in progress, -1 before its header was read
	direct  []byte // what has arrived of this argument and its CRLF; nil if the argument goes through buf
	skip    int    // bytes of a refused argument, with its CRLF, that are still to come
	cost    int    // bytes of the command so far, with overhead
	Refusal *command.Reply

	Args  [][]byte // the caller may keep them
	bytes int      // of the arguments in Args
	chunk []byte   // copies of the latest small arguments; the next ones are appended
}

// NewParser returns a parser that refuses arguments longer than argBytes, and commands larger than
// commandBytes.
func NewParser(argBytes, commandBytes int) Parser {
	return Parser{
		argBytes:     argBytes,
		hardArgBytes: max(maxSkipped, argBytes),
		commandBytes: commandBytes,
		buf:          make([]byte, minBuffer),
		bulk:         -1,
	}
}

// Unread returns the input that the parser has got and not parsed yet.
func (p *Parser) Unread() []byte { return p.buf[p.r:p.w] }

// Space returns where the next read goes. It is never empty.
func (p *Parser) Space() []byte {
	// The end of an argument goes through the buffer. Otherwise a read would stop there, and its
	// command could share no commit with those that follow.
	p.readsDirect = p.direct != nil && p.r == p.w && p.missing() >= len(p.buf)
	if p.readsDirect {
		p.growDirect()
		return p.direct[len(p.direct):cap(p.direct)]
	}
	switch {
	case p.r == p.w:
		p.r, p.w = 0, 0
	case p.r > 0: // the unread input is short: part of a line, or of an argument below directBytes
		copy(p.buf, p.buf[p.r:p.w])
		p.r, p.w = 0, p.w-p.r
	}
	if (p.full && len(p.buf) < maxBuffer) || p.w == len(p.buf) {
		p.resize(2 * len(p.buf))
	}
	p.full = false
	return p.buf[p.w:]
}

// missing returns how many bytes p.direct still lacks.
func (p *Parser) missing() int { return p.bulk + 2 - len(p.direct) }

// growDirect makes room for more of an argument that is read directly.
func (p *Parser) growDirect() {
	if len(p.direct) < cap(p.direct) {
		return
	}
	p.direct = append(buffer.Grow(nil, min(2*cap(p.direct), p.bulk+2)), p.direct...)
}

func (p *Parser) resize(size int) {
	buf := make([]byte, size)
	p.w = copy(buf, p.buf[p.r:p.w])
	p.r = 0
	p.buf = buf
}

// After quietReads small reads in a row, a large buffer is halved.
const quietReads = 64

// Filled tells the parser that n bytes were read into Space.
func (p *Parser) Filled(n int) {
	if p.readsDirect {
		p.direct = p.direct[:len(p.direct)+n]
		return
	}
	if p.w += n; p.skip > n { // the bytes are dropped, so they are not worth another buffer
		return
	}
	p.full = p.w == len(p.buf)
	if n > len(p.buf)/8 || len(p.buf) == minBuffer {
		p.quiet = 0
		return
	}
	if p.quiet++; p.quiet >= quietReads && p.w-p.r < len(p.buf)/2 {
		p.resize(len(p.buf) / 2)
		p.quiet = 0
	}
}

// Held returns about how much memory the parser holds: its buffer, and the arguments of the command
// in progress.
func (p *Parser) Held() int {
	return len(p.buf) + cap(p.direct) + p.bytes
}

// Large reports whether the parser holds more memory than an idle connection should.
func (p *Parser) Large() bool { return len(p.buf) > minBuffer }

// Midway reports whether a command has begun and more of it must arrive.
func (p *Parser) Midway() bool { return p.left > 0 || p.r < p.w }

// Unparsed returns the input that Next has not looked at yet. The caller must not keep it.
func (p *Parser) Unparsed() []byte { return p.buf[p.r:p.w] }

// Rest releases the memory that an idle connection does not need.
func (p *Parser) Rest() {
	if p.w-p.r < minBuffer {
		p.resize(minBuffer)
	}
	p.chunk = nil
}

// Next finds the next command.
func (p *Parser) Next() (Event, error) {
	for p.left == 0 {
		if p.r == p.w {
			return More, nil
		}
		if p.buf[p.r] != '*' {
			if found, err := p.inline(); !found || err != nil {
				return More, err
			}
			if len(p.Args) > 0 {
				return p.finish()
			}
			continue // an empty line
		}
		n, found, err := p.length("too big mbulk count string", "invalid multibulk length")
		if err != nil || !found {
			return More, err
		}
		if n > maxArgs {
			return More, errors.New("invalid multibulk length")
		}
		if p.Unauthenticated && n > unauthenticatedArgs {
			return More, errors.New("unauthenticated multibulk length")
		}
		if n > 0 { // Redis ignores *0 and *-1
			p.begin(int(n))
		}
	}
	for p.left > 0 {
		if p.bulk < 0 {
			if found, err := p.header(); err != nil || !found {
				return More, err
			}
		}
		if done, err := p.payload(); err != nil || !done {
			return More, err
		}
		p.bulk = -1
		if p.left--; p.left%partArgs == 0 && p.left > 0 {
			return Part, nil
		}
	}
	return p.finish()
}

// begin starts a command of n arguments. The client has only announced these arguments, so begin
// allocates little memory.
func (p *Parser) begin(n int) {
	p.left, p.cost, p.Refusal = n, 0, nil
	p.Args = make([][]byte, 0, min(n, 1024))
	p.bytes = cap(p.Args) * ArgOverhead
}

// add appends an argument to Args, which grows in few steps. Go's append would copy a million
// arguments many times, and the garbage collector has to wait for each copy.
func (p *Parser) add(arg []byte) {
	if n := len(p.Args); n == cap(p.Args) {
		args := make([][]byte, n, p.nextCapacity())
		copy(args, p.Args)
		p.bytes += (cap(args) - n) * ArgOverhead
		p.Args = args
	}
	p.Args = append(p.Args, arg)
	p.bytes += len(arg)
}

func (p *Parser) nextCapacity() int { return min(32*cap(p.Args), len(p.Args)+p.left) }

// Growth returns how many bytes Args may grow by in the call of Next that follows a Part.
func (p *Parser) Growth() int {
	if len(p.Args)+partArgs <= cap(p.Args) {
		return 0
	}
	return (p.nextCapacity() - cap(p.Args)) * ArgOverhead
}

// copied copies an argument out of the read buffer, because the caller may keep the argument. Small
// arguments share a chunk, which is never reused. The parameter buffered, the length of the unread
// input, decides how large a new chunk is.
func (p *Parser) copied(arg []byte, buffered int) []byte {
	if len(arg) >= minChunk {
		return slices.Clone(arg)
	}
	if cap(p.chunk)-len(p.chunk) < len(arg) {
		p.chunk = make([]byte, 0, min(max(buffered, minChunk), maxChunk))
	}
	from := len(p.chunk)
	p.chunk = append(p.chunk, arg...)
	return p.chunk[from:len(p.chunk):len(p.chunk)]
}

func (p *Parser) finish() (Event, error) {
	p.bytes = 0 // from now on, the session counts the memory of the arguments
	if p.Refusal != nil {
		return Refused, nil
	}
	return Command, nil
}

// header reads the line "$<length>\r\n" of an argument.
func (p *Parser) header() (found bool, err error) {
	if p.r == p.w {
		return false, nil
	}
	if c := p.buf[p.r]; c != '$' {
		return false, errors.New("expected '$', got '" + string([]byte{c}) + "'")
	}
	n, found, err := p.length("too big bulk count string", "invalid bulk length")
	if err != nil || !found {
		return false, err
	}
	if n < 0 || n > int64(p.hardArgBytes) {
		return false, errors.New("invalid bulk length")
	}
	if p.Unauthenticated && n > unauthenticatedArgBytes {
		return false, errors.New("unauthenticated bulk length")
	}
	p.bulk = int(n)
	p.charge(p.bulk)
	if p.Refusal != nil {
		p.skip = p.bulk + 2
	}
	return true, nil
}

// charge counts an argument of n bytes. If the argument or the whole command is too large, charge
// refuses the command and discards the arguments that have arrived.
func (p *Parser) charge(n int) {
	p.cost += n + ArgOverhead
	switch {
	case p.Refusal != nil:
		return
	case n <= p.argBytes && p.cost <= p.commandBytes, p.restoresFunctions() && p.cost <= command.MaxFunctionDumpBytes:
		return
	case n > p.argBytes:
		p.Refusal = command.TooLong(n, p.argBytes)
	default:
		p.Refusal = new(command.Err(fmt.Sprintf("ERR not applied: the command is larger than %d bytes, split it", p.commandBytes)))
	}
	p.Args, p.bytes = nil, 0
}

// restoresFunctions reports whether the command in progress is FUNCTION RESTORE, which must take
// all that FUNCTION DUMP returns.
func (p *Parser) restoresFunctions() bool {
	return len(p.Args) >= 2 && command.IsWord(p.Args[0], "FUNCTION") && command.IsWord(p.Args[1], "RESTORE")
}

// length reads a line such as "*3\r\n", and returns the number after the first character. The
// parameters tooBig and invalid are the texts of its errors.
func (p *Parser) length(tooBig, invalid string) (n int64, found bool, err error) {
	end, err := p.line(tooBig)
	if err != nil || end < 0 {
		return 0, false, err
	}
	text, crlf := bytes.CutSuffix(p.buf[p.r+1:end], []byte{'\r'})
	n, ok := command.ParseInt(text)
	if !crlf || !ok {
		return 0, false, errors.New(invalid)
	}
	p.r = end + 1
	return n, true, nil
}

// line returns the position of the newline that ends the line at p.r, or -1 if it has not arrived
// yet.
func (p *Parser) line(tooBig string) (end int, err error) {
	n := bytes.IndexByte(p.buf[p.r:p.w], '\n')
	if n > maxLine || n < 0 && p.w-p.r > maxLine {
		return -1, errors.New(tooBig)
	}
	if n < 0 {
		return -1, nil
	}
	return p.r + n, nil
}

var (
	crlf        = []byte("\r\n")
	errNoCRLF   = errors.New("expected CRLF after a bulk")
	errUnquoted = errors.New("unbalanced quotes in request")
)

// payload reads an argument, or skips a refused one.
func (p *Parser) payload() (done bool, err error) {
	buffered := p.w - p.r
	switch {
	case p.Refusal != nil:
		n := min(p.skip, buffered)
		p.r += n
		p.skip -= n
		return p.skip == 0, nil
	case p.direct != nil:
		return p.finishDirect()
	case buffered >= p.bulk+2:
		arg := p.buf[p.r : p.r+p.bulk]
		if p.buf[p.r+p.bulk] != '\r' || p.buf[p.r+p.bulk+1] != '\n' {
			return false, errNoCRLF
		}
		p.add(p.copied(arg, buffered))
		p.r += p.bulk + 2
		return true, nil
	case p.bulk >= directBytes:
		p.direct = buffer.Grow(nil, min(p.bulk+2, max(directStep, 2*buffered)))
		p.direct = append(p.direct, p.buf[p.r:p.w]...)
		p.r = p.w
	}
	return false, nil
}

func (p *Parser) finishDirect() (done bool, err error) {
	for p.r < p.w && p.missing() > 0 {
		p.growDirect()
		n := min(p.w-p.r, p.missing(), cap(p.direct)-len(p.direct))
		p.direct = append(p.direct, p.buf[p.r:p.r+n]...)
		p.r += n
	}
	if p.missing() > 0 {
		return false, nil
	}
	if !bytes.Equal(p.direct[p.bulk:], crlf) {
		return false, errNoCRLF
	}
	p.add(p.direct[:p.bulk:p.bulk])
	p.direct = nil
	return true, nil
}
