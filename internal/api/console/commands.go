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

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// Keys and values are bytes, and JSON has only text. So each byte travels as the character of the
// same number, U+0000 to U+00FF, in both directions:
//
//	→ {"run": [["GETREV", "k"]], "may": [["SET", "k", ""]], "cut": 1024, "stale": true}
//	← {"replies": [["value", 7]], "took_us": [310], "may": [true], "age_ms": 12}
//
// A reply is a string, a number, null, an array, {"error", "outcome"}, or {"head", "length"} for a
// string that is longer than "cut". With "stale", the node reads its own data, and "age_ms" is the
// highest possible age of that data, or -1 if the node cannot tell. SELECT lasts for one request.
// Jobs and queues come with a description (jobs.go).

// allowed are the commands that the page sends. The route is no second way to run all others.
var allowed = []string{
	"raftcask|overview", "raftcask|trace", "raftcask|transfer", "raftcask|remove", "raftcask|replace", "slowlog|get",
	"select", "dbsize", "range", "scan", "raftcask|queues", "type", "pttl", "strlen", "getrev", "getrange",
	"hlen", "hscan", "hmget", "hpttl", "llen", "lrange", "scard", "sscan", "zcard", "zrange",
	"xlen", "xrange", "xrevrange", "xinfo|groups", "xinfo|consumers", "xpending",
	"consul|get", "consul|session", "lease|info", "lease|list", "acl|list", "etcd|info", "etcd|keys", "etcd|get",
	"set", "delex", "del", "delprefix",
}

const (
	// maxBodyBytes has room for the largest value that the page edits, 256 KiB, even if JSON needs
	// six bytes for each of its bytes.
	maxBodyBytes = 2 << 20
	maxCommands  = 256 // in each of the two lists
	// maxReplyBytes and maxReplyElements limit all replies to one request together.
	maxReplyBytes    = 4 << 20
	maxReplyElements = 10_000
)

// request is the body of POST /ui/api/commands.
type request struct {
	run, may [][][]byte
	cut      int
	stale    bool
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
		AgeMS   int64   `json:"age_ms"`
	}
	v.Client.FailFast = true // a person is waiting, and must hear at once that there is no leader
	defer func() {           // the connection keeps its client for the next request, which may be of another API
		v.Client.FailFast = false
		v.Client.Select(0)
	}()
	run := runner{v: v, mode: dispatch.Mode{Stale: req.stale, MaxAge: -1}}
	out := renderer{cut: req.cut, bytes: maxReplyBytes, elements: maxReplyElements}
	for _, args := range req.run {
		begin := time.Now()
		reply := run.do(args)
		answer.TookUS = append(answer.TookUS, time.Since(begin).Microseconds())
		answer.Replies = append(answer.Replies, withJobs(args, out.whole(reply)))
	}
	for _, args := range req.may {
		answer.May = append(answer.May, v.Client.May(args))
	}
	answer.AgeMS = run.ageMS
	v.JSON(http.StatusOK, answer)
}

// runner runs the commands of one request.
type runner struct {
	v       *web.Request
	mode    dispatch.Mode
	refusal *command.Reply // answers all further commands
	retried bool
	ageMS   int64
}

const (
	// A node learns how old its data is only when a stale read asks. So the first read after a pause
	// reports more than freshAge, and runs again after markTime.
	freshAge = 2 * time.Second
	markTime = 50 * time.Millisecond
)

func (r *runner) do(args [][]byte) command.Reply {
	if r.refusal != nil {
		return *r.refusal
	}
	if command.IsWord(args[0], "SELECT") {
		// After a SELECT that has failed, a write would hit another database.
		if r.refusal = r.selectDB(args); r.refusal != nil {
			return *r.refusal
		}
		return command.OK()
	}
	r.v.Client.ForgetAge()
	reply := r.v.Do(r.mode, args...)
	if outcome := reply.Outcome(); outcome == command.OutcomeNotApplied || outcome == command.OutcomeNoLeader {
		r.refusal = &reply // as in a pipeline
		return reply
	}
	if !r.mode.Stale || reply.IsErr() || !readsData(args) {
		return reply
	}
	age, known := r.v.Client.Age()
	switch {
	case (!known || age > freshAge) && !r.retried:
		r.retried = true
		time.Sleep(markTime)
		return r.do(args)
	case !known:
		r.ageMS = -1
	case r.ageMS >= 0:
		r.ageMS = max(r.ageMS, age.Milliseconds())
	}
	return reply
}

// readsData reports whether a command that the dispatcher has accepted is a read of keys.
func readsData(args [][]byte) bool {
	spec, _ := command.Find(args[0])
	sub, _ := spec.Sub(args)
	return sub.Class.Data() && sub.Class != command.Write
}

func (r *runner) selectDB(args [][]byte) *command.Reply {
	if _, refused := r.v.Client.Admit(args); refused != nil {
		return refused
	}
	if bad := command.CheckDBIndex(args[1]); bad != nil {
		return bad
	}
	db, _ := command.ParseInt(args[1])
	r.v.Client.Select(int(db))
	return nil
}

func parseRequest(body []byte) (request, error) {
	var text struct {
		Run   [][]string `json:"run"`
		May   [][]string `json:"may"`
		Cut   int        `json:"cut"`
		Stale bool       `json:"stale"`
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
	return request{run, may, text.Cut, text.Stale}, nil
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
