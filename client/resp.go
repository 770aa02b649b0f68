package client

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/client/internal/handover"
)

// appendCommand appends a command as an array of bulk strings.
func appendCommand(b []byte, r *request) []byte {
	words := 1 + len(r.args)
	if r.stale != "" || r.slot != nil {
		words += 3
	}
	b = strconv.AppendInt(append(b, '*'), int64(words), 10)
	b = append(b, "\r\n"...)
	if r.stale != "" {
		b = appendBulk(appendBulk(appendBulk(b, "RAFTCASK"), "READ"), r.stale)
	} else if r.slot != nil {
		var digits [20]byte
		b = appendBulk(appendBulk(appendBulk(b, "ONCE"), r.slot.name), string(strconv.AppendUint(digits[:0], r.slot.number, 10)))
	}
	b = appendBulk(b, r.name)
	for _, arg := range r.args {
		b = appendBulk(b, arg)
	}
	return b
}

func appendBulk(b []byte, s string) []byte {
	b = append(b, '$')
	b = strconv.AppendInt(b, int64(len(s)), 10)
	b = append(b, "\r\n"...)
	b = append(b, s...)
	return append(b, "\r\n"...)
}

// errorReply is an error answer of the server. It is a value, not a failure of the connection.
type errorReply string

func (e errorReply) Error() string { return string(e) }

// errProtocol means that the server does not speak the Redis protocol. For example, the address may
// be that of a web server.
var errProtocol error = &handover.MistakeError{Cause: errors.New("this is not a Redis port")}

const (
	maxBulk  = 1 << 30  // bytes; no value of a node is larger
	maxItems = 64 << 20 // items of an array
	maxLine  = 64 << 20 // bytes; a script may return or raise a long error
	maxDepth = 128      // levels of nested arrays; a script may return 100 levels, and a transaction adds one
	chunk    = 1 << 20  // bytes; a longer string gets more memory only when its bytes arrive
)

// readReply reads one reply of RESP2 or RESP3: nil, string (a simple string), []byte (a bulk
// string), int64, float64, bool, []any, map[any]any or errorReply. Nodes send no other types.
func readReply(r *bufio.Reader, depth int) (any, error) {
	line, err := readLine(r)
	if err != nil {
		return nil, err
	}
	if len(line) == 0 || depth > maxDepth {
		return nil, fmt.Errorf("%w: the answer begins with %.40q", errProtocol, line)
	}
	switch kind, text := line[0], line[1:]; kind {
	case '*', '~', '%', '>':
		return readAggregate(r, kind, text, depth)
	case '$', '=':
		return readBulk(r, kind, text)
	default:
		return readScalar(kind, text)
	}
}

// readLine returns a line without its line break. The result is valid until the next read.
func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		long := slices.Clone(line)
		for errors.Is(err, bufio.ErrBufferFull) {
			if len(long) > maxLine {
				return nil, fmt.Errorf("%w: a line does not end", errProtocol)
			}
			line, err = r.ReadSlice('\n')
			long = append(long, line...)
		}
		line = long
	}
	if err != nil {
		return nil, err
	}
	if len(line) < 2 || line[len(line)-2] != '\r' {
		return nil, fmt.Errorf("%w: the answer begins with %.40q", errProtocol, line)
	}
	return line[:len(line)-2], nil
}

var replyOK any = "OK" // shared, to save an allocation for nearly every write

func readScalar(kind byte, text []byte) (any, error) {
	switch kind {
	case '+':
		if string(text) == "OK" {
			return replyOK, nil
		}
		return string(text), nil
	case '-':
		return errorReply(text), nil
	case ':':
		if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			return n, nil
		}
	case '_':
		return nil, nil
	case '#':
		return string(text) == "t", nil
	case ',':
		if f, err := strconv.ParseFloat(string(text), 64); err == nil || errors.Is(err, strconv.ErrRange) {
			return f, nil
		}
	}
	return nil, fmt.Errorf("%w: the answer begins with \"%c%.40s\"", errProtocol, kind, text)
}

// size reads a length; -1 is the null of RESP2.
func size(text []byte, most int) (int, error) {
	n, err := strconv.Atoi(string(text))
	if err != nil || n < -1 || n > most {
		return 0, fmt.Errorf("%w: a length of %.40q", errProtocol, text)
	}
	return n, nil
}

func readBulk(r *bufio.Reader, kind byte, text []byte) (any, error) {
	n, err := size(text, maxBulk)
	if err != nil || n < 0 {
		return nil, err
	}
	value := make([]byte, min(n, chunk))
	for read := 0; ; {
		if _, err := io.ReadFull(r, value[read:]); err != nil {
			return nil, err
		}
		read = len(value)
		if read == n {
			break
		}
		more := min(n-read, read)
		value = slices.Grow(value, more)[:read+more]
	}
	switch end, err := readLine(r); {
	case err != nil:
		return nil, err
	case len(end) > 0:
		return nil, fmt.Errorf("%w: a string does not end where it should", errProtocol)
	}
	if kind == '=' { // a verbatim string begins with three letters for its format, and a colon
		return value[min(4, len(value)):], nil
	}
	return value, nil
}

func readAggregate(r *bufio.Reader, kind byte, text []byte, depth int) (any, error) {
	n, err := size(text, maxItems)
	if err != nil || n < 0 {
		return nil, err
	}
	if kind == '%' {
		n *= 2
	}
	items := make([]any, 0, min(n, 1024))
	for range n {
		item, err := readReply(r, depth+1)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	if kind != '%' {
		return items, nil
	}
	pairs := make(map[any]any, n/2)
	for i := 0; i < n; i += 2 {
		switch key := items[i].(type) {
		case []byte:
			pairs[string(key)] = items[i+1]
		case []any, map[any]any: // a Go map cannot have such a key, and no server sends one
		default:
			pairs[key] = items[i+1]
		}
	}
	return pairs, nil
}

// export converts bulk strings to strings, for callers of Do.
func export(reply any) any {
	switch v := reply.(type) {
	case []byte:
		return string(v)
	case []any:
		for i := range v {
			v[i] = export(v[i])
		}
	case map[any]any:
		for key := range v {
			v[key] = export(v[key])
		}
	case errorReply:
		return error(v)
	}
	return reply
}
