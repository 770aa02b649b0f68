package consul

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// batch is a reply of CHANGES.
type batch struct {
	Cursor string  `json:"cursor"`
	Events []event `json:"events"`
}

// event has a key or a value as text if it is UTF-8, and otherwise in base64 under another name.
type event struct {
	Kind        string  `json:"kind"`
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Revision    int64   `json:"revision,omitempty"`
}

func parseBatch(reply *command.Reply) batch {
	b := batch{Cursor: string(reply.Elems()[0].Bytes()), Events: []event{}}
	for _, change := range reply.Elems()[1].Elems() {
		f := change.Elems()
		e := event{Kind: cmp.Or(string(f[0].Bytes()), f[0].Text()), Revision: f[3].Int()}
		if e.Kind != "flush" {
			e.Key, e.KeyBase64 = textOrBytes(f[1].Bytes())
		}
		if f[2].Kind() != command.KindNil {
			e.Value, e.ValueBase64 = textOrBytes(f[2].Bytes())
		}
		b.Events = append(b.Events, e)
	}
	return b
}

func textOrBytes(b []byte) (*string, []byte) {
	if utf8.Valid(b) {
		return new(string(b)), nil
	}
	return nil, b
}

// heartbeat is the longest silence of a stream. Proxies close quiet connections, and a cursor must
// keep up with the log.
const heartbeat = 15 * time.Second

func (r *request) changes() {
	if r.query.Has("index") {
		r.fail(http.StatusBadRequest, "/v1/changes has no index: give the cursor of the last answer as after")
		return
	}
	// A browser that reconnects repeats the address, and adds the header.
	cursor := cmp.Or(r.R.Header.Get("Last-Event-ID"), r.query.Get("after"))
	stream := strings.Contains(r.R.Header.Get("Accept"), "text/event-stream") && r.R.Method != http.MethodHead
	wait := r.wait
	if stream {
		wait = 0 // the first event comes at once, so the client knows that it misses nothing from now on
	}
	reply := r.askFeed(cursor, wait)
	if wait > 0 && reply.IsErr() && r.R.Context().Err() != nil { // the client has half-closed
		reply = r.askFeed(cursor, 0)
	}
	switch {
	case reply.Cause() == refusal.TooOld:
		r.Text(http.StatusGone, reply.Text())
	case stream && command.IsNotApplied(&reply): // a browser connects again after a stream, but never after a failure
		r.stream(reply)
	case reply.IsErr():
		r.refuse(&reply)
	case stream:
		r.stream(reply)
	default:
		r.send(http.StatusOK, parseBatch(&reply))
	}
}

// millis rounds up, because 0 would mean for ever.
func millis(d time.Duration) string {
	return strconv.FormatInt((d + time.Millisecond - 1).Milliseconds(), 10)
}

func (r *request) askFeed(cursor string, wait time.Duration) command.Reply {
	args := web.Args("CHANGES", "PREFIX", r.rest)
	if cursor != "" {
		args = append(args, web.Args("AFTER", cursor)...)
	}
	if wait > 0 {
		args = append(args, web.Args("BLOCK", millis(wait))...)
	}
	if r.query.Has("novalues") {
		args = append(args, []byte("NOVALUES"))
	}
	reply := r.Do(dispatch.Mode{}, args...)
	return *cmp.Or(r.CheckLogin(), &reply)
}

// stream sends one server-sent event for each reply, so a client that resumes after the last id
// never gets half of a transaction. An error ends the stream.
func (r *request) stream(reply command.Reply) {
	r.setHeader("Content-Type", "text/event-stream")
	r.setHeader("X-Accel-Buffering", "no") // for nginx
	for !reply.IsErr() {
		b := parseBatch(&reply)
		data, _ := json.Marshal(b) // strings and numbers never fail
		if r.Stream(fmt.Appendf(nil, "id: %s\ndata: %s\n\n", b.Cursor, data)) != nil {
			return
		}
		select {
		case <-r.Closing(): // a busy feed never waits, and so would not notice
			reply = command.Farewell()
		default:
			reply = r.askFeed(b.Cursor, heartbeat)
		}
	}
	data, _ := json.Marshal(map[string]string{"error": reply.Text()})
	_ = r.Stream(fmt.Appendf(nil, "event: error\ndata: %s\n\n", data)) // if the client has gone, nobody needs it
}
