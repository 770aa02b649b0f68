package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/watermark"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Control messages carry all that nodes ask each other beside Raft and forwarded commands. They are
// small, so they are JSON. A request is one object with the fields of its envelope and of its type,
// and so is an answer. This file sends and receives them. control_messages.go has their types, and
// control_answers.go what a node answers.
//
// A new operation needs a request type, its method answer, and a line in decoders. A release
// that does not know an operation answers with an error, and ignores fields that it does not know.

// controlTimeout limits one message to one node.
const controlTimeout = time.Second

// request is a control message whose answer has the type A.
type request[A any] interface {
	// op names the operation on the wire.
	op() string
	// answer runs at the node that is asked, and fills in a. An error reaches the sender as text.
	answer(ctx context.Context, n *Node, from string, a *A) error
}

// envelope has the fields that every request has.
type envelope struct {
	Op         string         `json:"op"`
	From       string         `json:"from"`            // node id; empty if a node asks itself
	Watermarks *watermark.Set `json:"marks,omitempty"` // if carriesWatermarks(Op)
	Floor      int            `json:"floor,omitempty"` // if invites(Op); as in statusAnswer
}

func carriesWatermarks(op string) bool { return op == opState || op == opStatus }

// invites reports whether an operation brings a node into the sender's cluster.
func invites(op string) bool { return op == opWelcome || op == opPrepare }

// isReport reports whether the answer to an operation may exceed one packet.
func isReport(op string) bool { return op == opStatus || op == opHealth || op == opTrace }

// exchange is a request and the place for its answer, for code that handles all types alike.
type exchange struct {
	op      string
	request any
	answer  any // a pointer
	run     func(ctx context.Context, n *Node, from string) error
}

func newExchange[A any](req request[A], a *A) exchange {
	run := func(ctx context.Context, n *Node, from string) error { return req.answer(ctx, n, from, a) }
	return exchange{op: req.op(), request: req, answer: a, run: run}
}

// sender delivers a request to one node, and fills in the answer.
type sender func(ctx context.Context, to string, x exchange) error

// ask sends a request to one node, and returns its answer.
func ask[A any](ctx context.Context, send sender, to string, req request[A]) (A, error) {
	var a, none A
	if err := send(ctx, to, newExchange(req, &a)); err != nil {
		return none, err
	}
	return a, nil
}

// reply is the answer of one of several nodes, or the error that came instead.
type reply[A any] struct {
	id     string
	answer A
	err    error
}

// askAll asks several nodes in parallel, and yields their replies as they arrive.
func askAll[A any](ctx context.Context, send sender, ids []string, req request[A]) iter.Seq[reply[A]] {
	return func(yield func(reply[A]) bool) {
		replies := make(chan reply[A], len(ids))
		for _, id := range ids {
			go func() { // ends when the node has answered, or the time is over
				a, err := ask(ctx, send, id, req)
				replies <- reply[A]{id, a, err}
			}()
		}
		for range ids {
			if !yield(<-replies) {
				return
			}
		}
	}
}

// send is the sender that takes the id of a node, which may be this node itself.
func (n *Node) send(ctx context.Context, id string, x exchange) error {
	return n.sendWithin(controlTimeout)(ctx, id, x)
}

// sendWithin returns a sender like send, for requests that take longer than controlTimeout.
func (n *Node) sendWithin(timeout time.Duration) sender {
	return func(ctx context.Context, id string, x exchange) error {
		if id == n.ID() {
			return x.run(ctx, n, "")
		}
		addr, err := n.addrs.DialAddr(id)
		if err != nil {
			return err
		}
		return n.call(ctx, timeout, addr, x)
	}
}

// sendToAddr is the sender that takes an address, id@host:port.
func (n *Node) sendToAddr(ctx context.Context, addr string, x exchange) error {
	return n.call(ctx, controlTimeout, addr, x)
}

func (n *Node) call(ctx context.Context, timeout time.Duration, addr string, x exchange) error {
	head := envelope{Op: x.op, From: n.ID()}
	if invites(x.op) {
		head.Floor = keyspace.FloorLevel
	}
	if carriesWatermarks(x.op) {
		head.Watermarks = n.watermarks.tell()
	}
	data, err := encodeRequest(head, x.request)
	if err != nil {
		return fmt.Errorf("encode %s: %w", x.op, err)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sent := time.Now()
	channel := Control
	if isReport(x.op) {
		channel = Report
	}
	data, err = n.cfg.Peers.Call(ctx, addr, channel, data)
	if err != nil {
		return fmt.Errorf("%s: %w", x.op, err) // the error contains addr
	}
	if err := json.Unmarshal(data, x.answer); err != nil {
		return fmt.Errorf("answer of %s to %s is not understood: %w", addr, x.op, err)
	}
	if from, _, _ := strings.Cut(addr, "@"); n.group != nil { // nil in checkMembers
		n.learnFrom(from, x, time.Since(sent))
	}
	return nil
}

// learnFrom notes what an answer says about its sender, whoever has asked for it.
func (n *Node) learnFrom(from string, x exchange, took time.Duration) {
	var report *nodeReport
	switch a := x.answer.(type) {
	case *stateAnswer:
		report = &a.nodeReport
		n.watermarks.hear(from, a.Watermarks)
	case *statusAnswer:
		report = &a.nodeReport
		n.watermarks.hear(from, a.Watermarks)
		if a.Status != nil {
			n.addrs.Complete(from, a.Status.RespAddr, a.Status.HTTPAddr)
		}
		if a.isBeforeLastRelease() {
			a.Status.Ready, a.Status.Problem = false, tooOld
		}
	default:
		return
	}
	if from != n.ID() && !report.Quarantined { // a node that waits to be healed tells no limit
		n.group.memory.note(from, report.Memory)
	}
	if req, ok := x.request.(stateRequest); ok && req.Time != 0 {
		return // the node has asked the leader first, so took is no round trip
	}
	n.peers.note(from, took, report)
}

// encodeRequest returns one JSON object with the fields of the envelope and of the request.
func encodeRequest(head envelope, req any) ([]byte, error) {
	data, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	fields, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	if string(fields) == "{}" {
		return data, nil
	}
	data[len(data)-1] = ','
	return append(data, fields[1:]...), nil
}

// HandleControl answers a control message. The parameter from, the id of the sender, appears only
// in an error.
func (n *Node) HandleControl(ctx context.Context, from string, data []byte) ([]byte, error) {
	head, err := decodeEnvelope(from, data)
	if err != nil {
		return nil, err
	}
	if s := n.group.instance(); s != nil {
		s.callers.note(head.From)
	}
	decode, known := decoders[head.Op]
	if !known {
		return nil, fmt.Errorf("control operation %q is not known", head.Op)
	}
	x, err := decode(data)
	if err != nil {
		return nil, err
	}
	if head.Floor == 0 && invites(head.Op) {
		if err := n.stopBeside(ctx, head.From); err != nil {
			return nil, err
		}
	}
	if head.Watermarks != nil {
		n.hearWatermarks(head.From, head.Watermarks)
	}
	if err := x.run(ctx, n, head.From); err != nil {
		return nil, err
	}
	return json.Marshal(x.answer)
}

func (n *Node) hearWatermarks(from string, watermarks *watermark.Set) {
	n.serving.RLock()
	defer n.serving.RUnlock()
	if !n.closed.Load() {
		n.watermarks.hear(from, watermarks)
	}
}

func decodeEnvelope(from string, data []byte) (envelope, error) {
	var head envelope
	if err := json.Unmarshal(data, &head); err != nil {
		return envelope{}, fmt.Errorf("control message from %q is not understood: %w", from, err)
	}
	return head, nil
}

// decodeAs decodes a request of the type R.
func decodeAs[R request[A], A any](data []byte) (exchange, error) {
	var req R
	if err := json.Unmarshal(data, &req); err != nil {
		return exchange{}, fmt.Errorf("control message %q is not understood: %w", req.op(), err)
	}
	return newExchange(req, new(A)), nil
}
