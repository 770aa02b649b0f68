package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/dispatch"
)

const (
	// sendTimeout is how long a client may take to read an answer, or one chunk of a stream.
	sendTimeout = 60 * time.Second

	// A client gets discardTime to send the rest of a body that was refused, and discardPause for
	// each firstChunk bytes of it.
	discardTime  = 30 * time.Second
	discardPause = 5 * time.Second

	// firstChunk is the room that a body gets before it arrives. Content-Length is only a claim.
	firstChunk = 64 << 10

	// maxAttempts limits how often a command is tried if the users change each time.
	maxAttempts = 3
)

// Request is one request of a client that has logged in. It belongs to the goroutine of the request.
type Request struct {
	W http.ResponseWriter
	R *http.Request
	// Client runs the commands. The router closes it.
	Client *dispatch.Client

	conn    *conn
	held    int64       // bytes of Client.Memory
	headers int64       // the part of held that the request itself takes
	stop    func() bool // stops watching the context of the request

	bodyRead bool // to its end
}

func (v *Request) begin() {
	v.stop = context.AfterFunc(v.R.Context(), func() {
		v.conn.endWaits()
		v.Client.InputEnded()
	})
	size := len(v.R.RequestURI)
	for name, values := range v.R.Header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	v.Hold(size)
	v.headers = v.held
}

func (v *Request) end() {
	v.stop()
	v.Client.Memory.Take(-v.held)
}

// Hold counts n bytes in the budget of the clients until the request ends; a negative n gives bytes
// back. It returns false if the client was cut off.
func (v *Request) Hold(n int) bool {
	v.held += int64(n)
	v.Client.Memory.Take(int64(n))
	return v.Client.Context().Err() == nil
}

// Release gives back all that the route has counted with Hold and Body.
func (v *Request) Release() { v.Hold(int(v.headers - v.held)) }

// Closing returns a channel that is closed when the request must stop waiting: the node stops, or
// the client has closed its side of the connection.
func (v *Request) Closing() <-chan struct{} { return v.conn.waits.Done() }

// Args turns words into the arguments of a command.
func Args(words ...string) [][]byte {
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = []byte(word)
	}
	return args
}

// Do runs a command. If the users have changed, it first checks the password again, so a request
// that lasts ends with its password.
func (v *Request) Do(mode dispatch.Mode, args ...[]byte) (reply command.Reply) {
	for range maxAttempts {
		if refused := v.CheckLogin(); refused != nil {
			reply = *refused
		} else {
			reply = v.Client.Do(mode, args)
		}
		if !v.conn.changed || reply.Outcome() != command.OutcomeNotApplied {
			break
		}
	}
	return reply
}

// CheckLogin returns a reply if the credentials of the request are no longer valid, and otherwise
// nil. A route calls it before it sends what a command has waited for.
func (v *Request) CheckLogin() *command.Reply {
	switch refused := v.logIn(); {
	case refused == nil:
		return nil
	case refused.status == http.StatusServiceUnavailable:
		return new(command.Err(refused.text))
	}
	return new(command.Err("NOAUTH the users have changed, and this login is no longer valid"))
}

// Body reads the body of the request, which may have limit bytes. If it returns false, it has sent
// the answer.
func (v *Request) Body(limit int) (body []byte, ok bool) { return v.body(limit, "") }

// Values is Body for a limit that follows from the longest value. Its refusal names that setting.
func (v *Request) Values(limit int) (body []byte, ok bool) {
	return v.body(limit, " (--max-value-bytes)")
}

func (v *Request) body(limit int, hint string) (body []byte, ok bool) {
	tooLarge := func() ([]byte, bool) {
		v.W.Header().Set("Connection", "close")
		// Vault looks for the first two words.
		v.Text(http.StatusRequestEntityTooLarge, fmt.Sprintf("Value exceeds %d byte limit: the body is too large%s", limit, hint))
		return nil, false
	}
	most := limit
	switch length := v.R.ContentLength; {
	case length > int64(limit):
		return tooLarge()
	case length >= 0:
		most = int(length)
	}
	if encoding := v.R.Header.Get("Content-Encoding"); encoding != "" && !strings.EqualFold(encoding, "identity") {
		v.Text(http.StatusUnsupportedMediaType, "the body must not have a Content-Encoding")
		return nil, false
	}
	for {
		if len(body) == cap(body) { // one byte more than allowed shows that there is too much
			more := min(max(len(body), firstChunk), most+1-len(body))
			if !v.Hold(more) {
				return nil, false
			}
			body = slices.Grow(body, more)
		}
		n, err := v.R.Body.Read(body[len(body):cap(body)])
		switch body = body[:len(body)+n]; {
		case len(body) > most:
			return tooLarge()
		case errors.Is(err, io.EOF):
			v.bodyRead = true
			return body, true
		case err != nil:
			v.Text(http.StatusBadRequest, "not applied: the body did not arrive whole: "+err.Error())
			return nil, false
		}
	}
}

// discardBody sends the answer, and then reads what is left of the body. Most clients read only
// after they have sent everything, and a connection that is closed before would lose the answer.
func (v *Request) discardBody() {
	control := http.NewResponseController(v.W)
	if v.bodyRead || v.R.ContentLength == 0 || control.EnableFullDuplex() != nil || control.Flush() != nil {
		return
	}
	for end := time.Now().Add(discardTime); time.Now().Before(end) && v.conn.router.closing.Err() == nil; {
		if control.SetReadDeadline(time.Now().Add(discardPause)) != nil {
			break
		}
		if _, err := io.CopyN(io.Discard, v.R.Body, firstChunk); errors.Is(err, io.EOF) || errors.Is(err, http.ErrBodyReadAfterClose) {
			return
		} else if err != nil {
			break
		}
	}
	v.conn.disconnect() // the rest of the body must not pass for a request
}

// Send sends a whole answer.
func (v *Request) Send(status int, contentType string, body []byte) {
	v.writeHeader(status, contentType, len(body))
	_ = v.write(body) // if the client has gone, nobody needs the answer
}

func (v *Request) writeHeader(status int, contentType string, length int) {
	header := v.W.Header()
	header.Set("Content-Type", contentType)
	header.Set("Content-Length", strconv.Itoa(length))
	v.W.WriteHeader(status)
}

// Text sends a sentence.
func (v *Request) Text(status int, text string) {
	v.Send(status, "text/plain; charset=utf-8", []byte(text))
}

// JSON sends a value as JSON.
func (v *Request) JSON(status int, value any) {
	body, err := json.Marshal(value)
	if err != nil {
		v.Text(http.StatusInternalServerError, "encode the answer: "+err.Error())
		return
	}
	v.Send(status, "application/json", body)
}

// Stream sends a part of an answer at once. The caller sets the headers before the first part.
func (v *Request) Stream(chunk []byte) error {
	if err := v.write(chunk); err != nil {
		return err
	}
	return http.NewResponseController(v.W).Flush()
}

func (v *Request) write(b []byte) error {
	defer v.Hold(-len(b))
	v.Hold(len(b))
	return v.writeHeld(b)
}

// writeHeld writes bytes that are counted already.
func (v *Request) writeHeld(b []byte) error {
	// The request may have waited. Only the recorders of tests have no deadline.
	_ = http.NewResponseController(v.W).SetWriteDeadline(time.Now().Add(sendTimeout))
	_, err := v.W.Write(b)
	return err
}

// Abort closes the connection, so that the client cannot take a part of an answer for all of it.
func (v *Request) Abort() { v.conn.disconnect() }

// Pace must be called after the request has waited with others; see dispatch.Dispatcher.Pace.
func (v *Request) Pace() { v.conn.router.cfg.Dispatcher.Pace() }

// Refuse sends an error reply as text, with its Status.
func (v *Request) Refuse(r *command.Reply) {
	status, text := Status(r), r.Text()
	switch status {
	case http.StatusForbidden:
		text = "Permission denied: " + text // the clients of Consul's API look for these words
	case http.StatusServiceUnavailable:
		v.W.Header().Set("Retry-After", "1")
	}
	v.Text(status, text)
}

// Status returns the status for an error reply. An unknown outcome is 504, because clients repeat a
// request after 500 and 503.
func Status(r *command.Reply) int {
	switch r.Outcome() {
	case command.OutcomeDenied:
		return http.StatusForbidden
	case command.OutcomeNotApplied, command.OutcomeNoLeader:
		return http.StatusServiceUnavailable
	case command.OutcomeUnknown, command.OutcomeApplied: // applied, but the reply is lost
		return http.StatusGatewayTimeout
	case command.OutcomeFailed, command.OutcomeRefused:
	}
	switch r.Cause() {
	case refusal.WrongType:
		return http.StatusConflict
	case refusal.NoMemory:
		return http.StatusInsufficientStorage
	default:
		return http.StatusBadRequest
	}
}
