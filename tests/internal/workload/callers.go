package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// answer is what a client was told of one command.
type answer struct {
	outcome harness.Outcome
	// reply of an acknowledged command: nil, string, int64, []any or RedisError. Simple strings are
	// of type string, too.
	reply any
}

// caller is a client. It sends commands together and returns an answer for each. It is not safe for
// concurrent use.
type caller interface {
	call(ctx context.Context, commands ...[]string) []answer
	close()
}

// classifyError decides what an error reply says of its command. A read that was not answered
// counts as not applied. A rollback counts as the error of its command, which is what the SDK
// reports.
func classifyError(text string) answer {
	switch harness.FirstWord(text) {
	case "ROLLBACK":
		_, text, _ = strings.Cut(strings.TrimPrefix(text, "ROLLBACK "), " ")
		return classifyError(text)
	case "UNKNOWN":
		return answer{outcome: harness.Unknown}
	case "TRYAGAIN", "CLUSTERDOWN", "LOADING", "READONLY", "MOVED", "EXECABORT", "OOM":
		return answer{outcome: harness.NotApplied}
	}
	for _, refusal := range []string{
		"ERR not applied", "ERR not answered", // in a pipeline, other commands may have been applied
		"ERR read the value: ", "ERR read the values: ", "ERR read the present value: ", // the value is damaged on the disk of that node
	} {
		if strings.HasPrefix(text, refusal) {
			return answer{outcome: harness.NotApplied}
		}
	}
	return answer{harness.Acknowledged, harness.RedisError(text)}
}

// sdkCaller follows the leader and repeats commands that were not applied.
type sdkCaller struct{ *client.Client }

func (f *Traffic) newSDKCaller() caller { return sdkCaller{f.newSDK()} }

func (f *Traffic) newSDK() *client.Client {
	a := f.application
	c, err := client.New(client.Options{Addrs: f.addrs, Dialer: f.dial, TLS: a.TLS, Username: a.User, Password: a.Password})
	if err != nil {
		panic(err) // the test made the addresses
	}
	return c
}

func (s sdkCaller) call(ctx context.Context, commands ...[]string) []answer {
	if isTransaction(commands) {
		return s.transact(ctx, commands)
	}
	var batch client.Batch
	for _, c := range commands {
		batch.Do(anys(c)...)
	}
	results, err := s.Run(ctx, &batch)
	if len(results) != len(commands) {
		panic(fmt.Sprintf("the SDK refused %q: %v", commands, err)) // a mistake of this test
	}
	answers := make([]answer, len(results))
	for i, r := range results {
		answers[i] = classifySDK(r)
	}
	return answers
}

func classifySDK(r client.Result) answer {
	var refused *client.ServerError
	switch {
	case r.Err == nil:
		return answer{harness.Acknowledged, r.Value}
	case errors.As(r.Err, &refused):
		return classifyError(refused.Text)
	case errors.Is(r.Err, client.ErrNotApplied), errors.Is(r.Err, client.ErrUnavailable):
		return answer{outcome: harness.NotApplied}
	default:
		return answer{outcome: harness.Unknown}
	}
}

func (s sdkCaller) close() { _ = s.Close() } // no command is under way

// rawCaller speaks RESP2 to one node, leader or not, and never retries.
type rawCaller struct {
	addr   string
	open   Dial
	access harness.Access
	conn   *harness.Redis // nil until it is dialed
	// refused is Options.Refused.
	refused func(addr string, args []string, text string, sent time.Time)
}

func (f *Traffic) raw(addr string) *rawCaller {
	return &rawCaller{addr: addr, open: f.dial, access: f.application, refused: f.refused}
}

// Ask sends one command on a connection of its own. It returns the reply, which may be a
// harness.RedisError, and whether there was one that says more than "try again".
func Ask(dial Dial, addr string, timeout time.Duration, args ...string) (reply any, answered bool) {
	return AskAs(harness.Access{}, dial, addr, timeout, args...)
}

// AskAs is Ask with TLS and a login. A refused login counts as no answer.
func AskAs(access harness.Access, dial Dial, addr string, timeout time.Duration, args ...string) (reply any, answered bool) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c := &rawCaller{addr: addr, open: dial, access: access}
	defer c.close()
	got := c.call(ctx, args)[0]
	return got.reply, got.outcome == harness.Acknowledged
}

func (r *rawCaller) call(ctx context.Context, commands ...[]string) []answer {
	if slices.Equal(commands[0], strings.Fields(previewMulti)) { // it watches the keys that it has read
		return r.send(ctx, slices.Concat(commands, one("UNWATCH")))[:len(commands)]
	}
	return r.send(ctx, commands)
}

func (r *rawCaller) send(ctx context.Context, commands [][]string) []answer {
	answers := make([]answer, len(commands))
	if err := r.dial(ctx); err != nil {
		for i := range answers {
			answers[i].outcome = harness.NotApplied
		}
		return answers
	}
	var request []byte
	for _, c := range commands {
		request = append(request, harness.Encode(c...)...)
	}
	sent := time.Now()
	_, err := r.conn.Write(request)
	for i := 0; i < len(commands) && err == nil; i++ {
		var reply any
		if reply, err = r.conn.Receive(); err == nil {
			answers[i] = classifyRaw(reply)
		}
		if text, isError := reply.(harness.RedisError); isError && r.refused != nil {
			r.refused(r.addr, commands[i], string(text), sent)
		}
	}
	if err != nil { // the answers that are missing stay unknown
		r.close()
	}
	return answers
}

// dial connects if there is no connection, and gives the connection the deadline of the context.
func (r *rawCaller) dial(ctx context.Context) error {
	deadline, _ := ctx.Deadline() // the context always has one
	if r.conn != nil {
		return r.conn.SetDeadline(deadline)
	}
	dialing, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := r.open(dialing, "tcp", r.addr)
	if err != nil {
		return err
	}
	sent := time.Now()
	conn, err = r.access.Enter(ctx, conn)
	if text, isRefusal := errors.AsType[harness.RedisError](err); isRefusal && r.refused != nil {
		r.refused(r.addr, r.access.Auth(), string(text), sent)
	}
	if err != nil {
		return err
	}
	r.conn = harness.NewRedis(conn)
	return r.conn.SetDeadline(deadline)
}

// connectAhead connects for a call whose timeout is too short for a handshake and a login.
func (r *rawCaller) connectAhead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, harness.OpTimeout)
	defer cancel()
	_ = r.dial(ctx) // the call tries again, and counts the failure
}

func classifyRaw(reply any) answer {
	if text, failed := reply.(harness.RedisError); failed {
		return classifyError(string(text))
	}
	return answer{harness.Acknowledged, withPlainStrings(reply)}
}

func withPlainStrings(reply any) any {
	switch v := reply.(type) {
	case harness.SimpleString:
		return string(v)
	case []any:
		for i := range v {
			v[i] = withPlainStrings(v[i])
		}
	}
	return reply
}

func (r *rawCaller) close() {
	if r.conn != nil {
		_ = r.conn.Close() // the error does not matter: the connection is given up
		r.conn = nil
	}
}

func anys(args []string) []any {
	list := make([]any, len(args))
	for i, arg := range args {
		list[i] = arg
	}
	return list
}
