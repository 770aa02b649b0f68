package redismove

// This file reads a key of any type from the source, a page at a time.

import (
	"slices"
	"strconv"
)

// types has the commands that differ between the types.
var types = map[string]struct {
	length, read, add, lookUp, remove string
	width                             int // of a member in the answer to read
}{
	"string": {length: "STRLEN", read: "GET"},
	"list":   {length: "LLEN", read: "LRANGE", add: "RPUSH", width: 1},
	"hash":   {length: "HLEN", read: "HSCAN", add: "HSET", lookUp: "HMGET", remove: "HDEL", width: 2},
	"set":    {length: "SCARD", read: "SSCAN", add: "SADD", lookUp: "SMISMEMBER", remove: "SREM", width: 1},
	"zset":   {length: "ZCARD", read: "ZSCAN", add: "ZADD", lookUp: "ZMSCORE", remove: "ZREM", width: 2},
	"stream": {length: "XLEN", read: "XRANGE"},
}

// The size of the members is unknown, so a page begins short, and grows towards pageBytes.
const (
	firstPageMembers, maxPageMembers = 32, 1024
	pageBytes                        = 1 << 20
)

// member is a string's value, an element of a list, a member of a set, a field and its value, a
// member and its score, or an entry's id and its fields.
type member []string

func (m member) bytes() (n int) {
	for _, s := range m {
		n += len(s)
	}
	return n
}

// pager is a position in a key.
type pager struct {
	*key
	count  int
	offset int    // in a list
	cursor string // of a scan; in a stream, the next id
	done   bool
}

func newPager(k *key) *pager { return &pager{key: k, count: firstPageMembers, cursor: "0"} }

// next returns the command that reads the next page from the key with this name.
func (p *pager) next(name string) command {
	switch read := types[p.kind].read; p.kind {
	case "string":
		return command{read, name}
	case "list":
		return command{read, name, p.offset, p.offset + p.count - 1}
	case "stream":
		return command{read, name, p.cursor, "+", "COUNT", p.count}
	default:
		return command{read, name, p.cursor, "COUNT", p.count}
	}
}

// take returns the members in the answer to next, and moves on. A scan may repeat members.
func (p *pager) take(answer any) []member {
	page := members(p.kind, answer)
	bytes := 1
	for _, m := range page {
		bytes += m.bytes()
	}
	p.done = len(page) < p.count && bytes <= pageBytes // a file ends its pages at that size
	switch p.kind {
	case "string":
		p.done = true
	case "list":
		p.offset += len(page)
	case "stream":
		if !p.done {
			p.cursor, p.done = afterID(page[len(page)-1][0])
		}
	default:
		p.cursor = text(at(answer, 0))
		p.done = p.cursor == "0"
	}
	p.count = int(min(max(int64(p.count)*pageBytes/int64(bytes), 1), int64(4*p.count), maxPageMembers))
	return page
}

// members returns the members in the answer to a type's read command.
func members(kind string, answer any) (page []member) {
	switch {
	case answer == nil:
		return nil
	case kind == "string":
		return []member{{text(answer)}}
	case kind == "stream":
		for _, entry := range list(answer) {
			page = append(page, append(member{text(at(entry, 0))}, texts(at(entry, 1))...))
		}
		return page
	case kind != "list":
		answer = at(answer, 1)
	}
	for m := range slices.Chunk(texts(answer), types[kind].width) {
		if len(m) == types[kind].width {
			page = append(page, m)
		}
	}
	return page
}

// withNames returns the command with the first string of each member appended.
func withNames(c command, page []member) command {
	for _, m := range page {
		c = append(c, m[0])
	}
	return c
}

// score reads a score, which RESP2 has as text.
func score(v any) (float64, bool) {
	if f, ok := v.(float64); ok {
		return f, true
	}
	f, err := strconv.ParseFloat(text(v), 64)
	return f, err == nil
}
