package rig

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Reply is a reply or a push message in RESP2 or RESP3, as a server has sent it. Tests and
// benchmarks read it without the product's code, so that a mistake there cannot hide itself.
type Reply struct {
	Line     string  // the first line without its end, such as "+OK", "$5" or "*2"
	Text     string  // the bytes of a bulk or verbatim string; otherwise Line without its first byte
	Elements []Reply // of an array, a set or a push message; a map has its keys and values in turn
}

// maxLength is above the length of any string or array that a server sends.
const maxLength = 1 << 30

// ReadReply reads one reply with all its elements. After an error, it returns what it has read.
func ReadReply(in *bufio.Reader) (Reply, error) {
	r, elements, err := ReadHead(in)
	for ; elements > 0 && err == nil; elements-- {
		var element Reply
		element, err = ReadReply(in)
		r.Elements = append(r.Elements, element)
	}
	return r, err
}

// ReadHead is like ReadReply, but leaves the elements unread, and returns their number.
func ReadHead(in *bufio.Reader) (r Reply, elements int, err error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return Reply{Line: line}, 0, err
	}
	text, ended := strings.CutSuffix(line, "\r\n")
	if !ended || text == "" {
		return Reply{}, 0, fmt.Errorf("the line %.100q is not RESP", line)
	}
	r = Reply{Line: text, Text: text[1:]}
	if r.IsNil() || (!r.IsString() && !r.IsAggregate()) {
		return r, 0, nil
	}
	n, err := strconv.Atoi(r.Text)
	switch {
	case err != nil || n < 0 || n > maxLength:
		return r, 0, fmt.Errorf("the line %.100q has no valid length", line)
	case r.IsString():
		r.Text, err = readString(in, n)
		return r, 0, err
	case r.Kind() == '%':
		return r, 2 * n, nil
	}
	return r, n, nil
}

func readString(in *bufio.Reader, n int) (string, error) {
	data := make([]byte, n+2)
	if _, err := io.ReadFull(in, data); err != nil {
		return "", err
	}
	if string(data[n:]) != "\r\n" {
		return "", errors.New("a bulk string is longer than its length says")
	}
	return string(data[:n]), nil
}

// Kind returns the first byte of the reply, such as '+' or '$'. It is 0 if nothing was read.
func (r Reply) Kind() byte {
	if r.Line == "" {
		return 0
	}
	return r.Line[0]
}

// IsNil reports whether r is the nil of RESP3, or one of the two of RESP2.
func (r Reply) IsNil() bool { return r.Line == "_" || r.Line == "$-1" || r.Line == "*-1" }

// IsString reports whether r is a bulk or verbatim string, and not nil.
func (r Reply) IsString() bool { return (r.Kind() == '$' || r.Kind() == '=') && !r.IsNil() }

// IsAggregate reports whether r is an array, a set, a map or a push message, and not nil.
func (r Reply) IsAggregate() bool { return strings.IndexByte("*~%>", r.Kind()) >= 0 && !r.IsNil() }

// Raw returns the bytes that were read.
func (r Reply) Raw() string { return string(r.appendRaw(nil)) }

func (r Reply) appendRaw(b []byte) []byte {
	b = append(append(b, r.Line...), "\r\n"...)
	if r.IsString() {
		b = append(append(b, r.Text...), "\r\n"...)
	}
	for _, element := range r.Elements {
		b = element.appendRaw(b)
	}
	return b
}
