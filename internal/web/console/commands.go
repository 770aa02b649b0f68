package console

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/web"
)

// Keys and values are bytes, and JSON has only text. So each byte travels as the character of the
// same number, U+0000 to U+00FF, in both directions:
//
//	→ {"run": [["GETREV", "k"]], "may": [["SET", "k", ""]], "cut": 1024}
//	← {"replies": [["value", 7]], "took_us": [310], "may": [true]}
//
// A reply is a string, a number, null, an array, {"error", "outcome"}, or {"head", "length"} for a
// string that is longer than "cut".

// allowed are the commands that the page sends. The route is no second way to run all others.
var allowed = []string{
	"raftcask|overview", "raftcask|trace", "raftcask|transfer", "raftcask|remove", "raftcask|replace", "slowlog|get",
	"range", "changes", "type", "pttl", "strlen", "getrev", "getrange", "set", "delex",
	"hlen", "hscan", "llen", "lrange", "scard", "sscan", "zcard", "zrange", "xlen", "xrange",
}

const (
	// maxBodyBytes has room for the largest value that the page edits, 256 KiB, even if JSON needs
	// six bytes for each of its bytes.
	maxBodyBytes = 2 << 20
	maxCommands  = 16 // in each of the two lists
	// maxReplyBytes and maxReplyElements limit all replies to one request together.
	maxReplyBytes    = 4 << 20
	maxReplyElements = 10_000
)

// request is the body of POST /ui/api/commands.
type request struct {
	run, may [][][]byte
	cut      int
}

func serveCommands(v *web.Request) {
	body, ok := v.Body(maxBodyBytes)
	if !ok {
		return
	}
	req, err := parseRequest(body)
	if err != nil {
		v.Text(http.StatusBadRequest, err.Error())
		return
	}
	var answer struct {
		Replies []any   `json:"replies"`
		TookUS  []int64 `json:"took_us"`
		May     []bool  `json:"may"`
	}
	out := renderer{cut: req.cut, bytes: maxReplyBytes, elements: maxReplyElements}
	var reply command.Reply
	for i, args := range req.run {
		begin := time.Now()
		if outcome := reply.Outcome(); i == 0 || outcome != command.OutcomeNotApplied && outcome != command.OutcomeNoLeader {
			reply = v.Do(dispatch.Mode{}, args...) // as in a pipeline, a refusal refuses the rest
		}
		answer.TookUS = append(answer.TookUS, time.Since(begin).Microseconds())
		answer.Replies = append(answer.Replies, out.whole(reply))
	}
	for _, args := range req.may {
		answer.May = append(answer.May, v.Client.May(args))
	}
	v.JSON(http.StatusOK, answer)
}

func parseRequest(body []byte) (request, error) {
	var text struct {
		Run [][]string `json:"run"`
		May [][]string `json:"may"`
		Cut int        `json:"cut"`
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&text); err != nil {
		return request{}, fmt.Errorf("the body is not a list of commands: %.200s", err.Error())
	}
	if text.Cut < 0 {
		return request{}, errors.New("cut must not be negative")
	}
	run, errRun := parseCommands(text.Run)
	may, errMay := parseCommands(text.May)
	if err := errors.Join(errRun, errMay); err != nil {
		return request{}, err
	}
	for _, args := range run {
		// The dispatcher refuses a command that it does not know, or that has too few arguments.
		spec, known := command.Find(args[0])
		if !known || !spec.AcceptsArgs(len(args)) {
			continue
		}
		if sub, refused := spec.Sub(args); refused == nil && !slices.Contains(allowed, sub.Name) {
			return request{}, fmt.Errorf("the console does not run %s: use the Redis port", sub.Name)
		}
	}
	return request{run, may, text.Cut}, nil
}

func parseCommands(commands [][]string) ([][][]byte, error) {
	if len(commands) > maxCommands {
		return nil, fmt.Errorf("a request may have %d commands at most", maxCommands)
	}
	parsed := make([][][]byte, len(commands))
	for i, words := range commands {
		if len(words) == 0 {
			return nil, errors.New("a command is empty")
		}
		for _, word := range words {
			arg, ok := narrow(word)
			if !ok {
				return nil, errors.New("an argument has a character above U+00FF: each character stands for one byte")
			}
			parsed[i] = append(parsed[i], arg)
		}
	}
	return parsed, nil
}

// widen returns the text that has one character for each byte.
func widen(b []byte) string {
	text := make([]byte, 0, len(b))
	for _, c := range b {
		text = utf8.AppendRune(text, rune(c))
	}
	return string(text)
}

// narrow undoes widen.
func narrow(text string) (b []byte, ok bool) {
	b = make([]byte, 0, len(text))
	for _, r := range text {
		if r > 0xff {
			return nil, false
		}
		b = append(b, byte(r))
	}
	return b, true
}

// renderer turns replies into values for package json.
type renderer struct {
	cut             int // 0: strings are not cut
	bytes, elements int // what is left of the limits
}

// outcomes has the names by which the page knows the outcomes.
var outcomes = map[command.Outcome]string{
	command.OutcomeApplied: "failed", command.OutcomeFailed: "failed", command.OutcomeDenied: "denied", command.OutcomeRefused: "refused",
	command.OutcomeNotApplied: "refused", command.OutcomeNoLeader: "refused", command.OutcomeUnknown: "unknown",
}

func (o *renderer) whole(r command.Reply) any {
	before := *o
	if value := o.render(r); o.bytes >= 0 && o.elements >= 0 {
		return value
	}
	*o = before
	return map[string]string{"error": "ERR the reply is too long for the console", "outcome": "failed"}
}

func (o *renderer) render(r command.Reply) any {
	switch r.Kind() {
	case command.KindNone, command.KindError:
		return map[string]string{"error": widen([]byte(r.Text())), "outcome": outcomes[r.Outcome()]}
	case command.KindNil, command.KindNilArray:
		return nil
	case command.KindInt, command.KindBool:
		return r.Int()
	case command.KindDouble:
		return strconv.FormatFloat(r.Float(), 'g', -1, 64) // JSON has no infinity
	case command.KindSimple, command.KindVerbatim:
		return o.text([]byte(r.Text()))
	case command.KindBulk:
		return o.text(r.Bytes())
	}
	list := []any{}
	for element := range r.All() {
		if o.elements--; o.elements < 0 || o.bytes < 0 {
			break
		}
		list = append(list, o.render(element))
	}
	return list
}

func (o *renderer) text(b []byte) any {
	head := b
	if o.cut > 0 {
		head = b[:min(len(b), o.cut)]
	}
	switch o.bytes -= len(head); {
	case o.bytes < 0:
		return nil
	case len(head) < len(b):
		return map[string]any{"head": widen(head), "length": len(b)}
	}
	return widen(b)
}
