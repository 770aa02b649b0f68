package transport

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"
)

// Kind says what a connection is for. Its value is part of the protocol.
type Kind byte

// The kinds of connections.
const (
	KindRaft    Kind = 'R' // hashicorp/raft's own protocol, through a StreamLayer
	KindConfirm Kind = 'C' // calls: leadership confirmation rounds
	KindForward Kind = 'F' // calls: commands forwarded to the leader
	KindControl Kind = 'M' // calls: cluster administration; open to nodes that belong to no cluster yet
	KindSecret  Kind = 'S' // calls: the change of the cluster's secret

	KindSubscribers Kind = 'P' // calls: the counts of Pub/Sub's subscribers
	KindClients     Kind = 'L' // calls: CLIENT LIST, KILL and UNBLOCK for another node's clients
	KindPolicy      Kind = 'Y' // calls: the cluster's settings have changed; from feature level 8 on
)

var kinds = map[Kind]string{
	KindRaft: "raft", KindConfirm: "confirm", KindForward: "forward", KindControl: "control", KindSecret: "secret",
	KindSubscribers: "subscribers", KindClients: "clients", KindPolicy: "policy",
}

func (k Kind) valid() bool { return kinds[k] != "" }

// String names the kind for logs and errors.
func (k Kind) String() string { return cmp.Or(kinds[k], fmt.Sprintf("%#x", byte(k))) }

// Hello is how a dialing node introduces itself and the connection.
type Hello struct {
	ClusterID string // "" for a node that belongs to no cluster yet
	NodeID    string
	To        string // the node that the connection is for
	Group     uint32 // Raft group; 0 for connections that concern the whole node
	Kind      Kind
}

const (
	// No text protocol starts with the first byte of magic, so an HTTP or Redis client on the wrong
	// port is recognized immediately.
	magic = "\xf5RCK"
	// protocolVersion must match exactly, so raising it would end rolling upgrades. New messages
	// wait for a feature level instead.
	protocolVersion = 2

	maxIDBytes     = 255 // lengths of ids take one byte
	maxReasonBytes = 1024

	preambleBytes = len(magic) + 1 + 2     // of the hello: magic, version, length
	answerBytes   = len(magic) + 1 + 1 + 2 // of the answer: magic, version, verdict, length

	minHelloBytes = 1 + 4 + 1 + 1 + 1
	maxHelloBytes = minHelloBytes + 3*maxIDBytes
)

// Verdicts of an answer.
const (
	accepted byte = 0
	refused  byte = 1
)

var errNotOurs = errors.New("these bytes are not the raftcask peer protocol")

// appendHello encodes h with its preamble. Ids are at most 255 bytes.
func appendHello(dst []byte, h Hello) []byte {
	dst = append(dst, magic...)
	dst = append(dst, protocolVersion)
	dst = binary.BigEndian.AppendUint16(dst, uint16(minHelloBytes+len(h.ClusterID)+len(h.NodeID)+len(h.To)))
	dst = append(dst, byte(h.Kind))
	dst = binary.BigEndian.AppendUint32(dst, h.Group)
	for _, id := range []string{h.ClusterID, h.NodeID, h.To} {
		dst = append(dst, byte(len(id)))
		dst = append(dst, id...)
	}
	return dst
}

// decodeHello decodes everything after the preamble. It accepts exactly what appendHello produces.
func decodeHello(b []byte) (Hello, error) {
	if len(b) < minHelloBytes {
		return Hello{}, fmt.Errorf("hello of %d bytes is too short", len(b))
	}
	h := Hello{Kind: Kind(b[0]), Group: binary.BigEndian.Uint32(b[1:5])}
	rest := b[5:]
	for _, field := range []*string{&h.ClusterID, &h.NodeID, &h.To} {
		if len(rest) == 0 || len(rest)-1 < int(rest[0]) {
			return Hello{}, errors.New("hello is cut off inside an id")
		}
		length := int(rest[0])
		*field, rest = string(rest[1:1+length]), rest[1+length:]
	}
	switch {
	case len(rest) > 0:
		return Hello{}, fmt.Errorf("hello has %d bytes too many", len(rest))
	case !h.Kind.valid():
		return Hello{}, fmt.Errorf("unknown kind of connection %s", h.Kind)
	case h.NodeID == "":
		return Hello{}, errors.New("hello without a node id")
	case h.To == "":
		return Hello{}, errors.New("hello that does not say which node it is for")
	}
	return h, nil
}

// readHello reads and decodes a whole hello. After an error, refusal is what the peer must be told,
// or "" if there is nobody to answer.
func readHello(r io.Reader) (h Hello, refusal string, err error) {
	var preamble [preambleBytes]byte
	if _, err := io.ReadFull(r, preamble[:]); err != nil {
		return Hello{}, "", fmt.Errorf("read the hello: %w", err)
	}
	if string(preamble[:len(magic)]) != magic {
		return Hello{}, "", errNotOurs
	}
	if version := preamble[len(magic)]; version != protocolVersion {
		reason := fmt.Sprintf("this node speaks version %d of the peer protocol, you speak version %d", protocolVersion, version)
		return Hello{}, reason, errors.New(reason)
	}
	length := int(binary.BigEndian.Uint16(preamble[len(magic)+1:]))
	if length < minHelloBytes || length > maxHelloBytes {
		reason := fmt.Sprintf("hello of %d bytes, at most %d are allowed", length, maxHelloBytes)
		return Hello{}, reason, errors.New(reason)
	}
	body := make([]byte, length)
	if _, err := io.ReadFull(r, body); err != nil {
		return Hello{}, "", fmt.Errorf("read the hello: %w", err)
	}
	if h, err = decodeHello(body); err != nil {
		return Hello{}, err.Error(), err
	}
	return h, "", nil
}

// appendAnswer encodes the answer to a hello. An empty reason means accepted.
func appendAnswer(dst []byte, reason string) []byte {
	verdict := accepted
	if reason != "" {
		verdict = refused
		reason = reason[:min(len(reason), maxReasonBytes)]
	}
	dst = append(dst, magic...)
	dst = append(dst, protocolVersion, verdict)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(reason)))
	return append(dst, reason...)
}

// readAnswer reads the answer to a hello. It returns an error if the peer refuses the connection.
func readAnswer(r io.Reader) error {
	var head [answerBytes]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("read the answer to the hello: %w", err)
	}
	if string(head[:len(magic)]) != magic {
		return errNotOurs
	}
	version, verdict := head[len(magic)], head[len(magic)+1]
	length := int(binary.BigEndian.Uint16(head[len(magic)+2:]))
	if length > maxReasonBytes {
		return fmt.Errorf("answer with a reason of %d bytes, at most %d are allowed", length, maxReasonBytes)
	}
	reason := make([]byte, length)
	if _, err := io.ReadFull(r, reason); err != nil {
		return fmt.Errorf("read the answer to the hello: %w", err)
	}
	if verdict != accepted {
		return fmt.Errorf("connection refused by the peer: %s", reason)
	}
	if version != protocolVersion {
		return fmt.Errorf("the peer speaks version %d of the peer protocol, this node speaks version %d", version, protocolVersion)
	}
	return nil
}

// route is the destination of an accepted connection: a handler, a stream, or neither if the
// connection is refused.
type route struct {
	handler Handler
	stream  *StreamLayer
	closed  bool // refused because this node is starting or stopping; this is logged only at debug level
}

// acceptHello runs the accepting side of the handshake. After an error the caller must close the
// connection.
func (p *Peer) acceptHello(conn net.Conn) (Hello, route, error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return Hello{}, route{}, fmt.Errorf("set the handshake deadline: %w", err)
	}
	hello, refusal, err := readHello(conn)
	if err != nil && refusal == "" {
		// There is nobody to answer: a port scan, a client on the wrong port, or a broken
		// connection.
		p.refused(slog.LevelDebug, conn.RemoteAddr(), err.Error())
		return Hello{}, route{}, err
	}
	var to route
	if refusal == "" {
		to, refusal = p.route(hello)
	}
	if _, err := conn.Write(appendAnswer(nil, refusal)); err != nil {
		return Hello{}, route{}, fmt.Errorf("answer the hello: %w", err)
	}
	if refusal != "" {
		level := slog.LevelWarn
		if to.closed {
			level = slog.LevelDebug
		}
		p.refused(level, conn.RemoteAddr(), refusal,
			"peer", hello.NodeID, "cluster", hello.ClusterID, "kind", hello.Kind.String(), "group", hello.Group)
		return Hello{}, route{}, errors.New(refusal)
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return Hello{}, route{}, fmt.Errorf("clear the handshake deadline: %w", err)
	}
	return hello, to, nil
}

// route decides where a connection goes, or why it is refused. The connection may be meant for a
// node that had this address earlier. This node must not vote or acknowledge entries in the name of
// that node.
func (p *Peer) route(h Hello) (route, string) {
	if h.To != p.cfg.NodeID {
		return route{}, fmt.Sprintf("this is node %s, not %s", p.cfg.NodeID, h.To)
	}
	if reason := refuseCluster(h.Kind, p.cfg.ClusterID(), h.ClusterID); reason != "" {
		return route{}, reason
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.Kind != KindRaft {
		handler, ok := p.handlers[h.Kind]
		if !ok {
			return route{}, fmt.Sprintf("this node answers no calls of kind %s", h.Kind)
		}
		return route{handler: handler}, ""
	}
	stream, ok := p.streams[h.Group]
	if !ok {
		return route{closed: true}, fmt.Sprintf("this node has no raft group %d", h.Group)
	}
	return route{stream: stream}, ""
}

// refuseCluster returns why two nodes may not connect, or "". Nodes without a cluster may open and
// accept control connections, because that is how they join a cluster. All other connections are
// between two members of the same cluster.
func refuseCluster(kind Kind, accepting, dialing string) string {
	switch {
	case accepting == dialing && accepting != "":
		return ""
	case kind == KindControl && (accepting == "" || dialing == ""):
		return ""
	case accepting == "":
		return "this node belongs to no cluster yet"
	case dialing == "":
		return fmt.Sprintf("you belong to no cluster yet, this node belongs to cluster %q", accepting)
	default:
		return fmt.Sprintf("this node belongs to cluster %q, you belong to cluster %q", accepting, dialing)
	}
}

// brief reports whether the calls of a kind have a few bytes, and are mostly answered at once. For
// such a call, the hand-offs between goroutines would be most of the cost.
func (k Kind) brief() bool { return k == KindConfirm }
