package gossip

import (
	"bytes"
	"compress/lzw"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// record encodes names and values, which are strings and numbers.
func record(pairs ...any) []byte {
	b := []byte{0x80 | byte(len(pairs)/2)}
	for _, v := range pairs {
		switch v := v.(type) {
		case string:
			b = append(binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(len(v))), v...)
		case int64:
			b = binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(v))
		case bool:
			b = append(b, 0xc3)
		}
	}
	return b
}

func message(kind byte, parts ...[]byte) []byte {
	return append([]byte{kind}, slices.Concat(parts...)...)
}

func compressed(plain []byte) []byte {
	var out bytes.Buffer
	w := lzw.NewWriter(&out, lzw.LSB, 8)
	_, _ = w.Write(plain)
	_ = w.Close()
	return message(compressedType, record("Buf", out.String()))
}

func compound(part []byte) []byte {
	return message(compoundType, binary.BigEndian.AppendUint16([]byte{1}, uint16(len(part))), part)
}

var testKey = make([]byte, 32)

func sealed(version byte, plain, header []byte) []byte {
	block, _ := aes.NewCipher(testKey)
	gcm, _ := cipher.NewGCMWithRandomNonce(block)
	return gcm.Seal([]byte{version}, nil, plain, header)
}

func sealedStream(version byte, plain []byte) []byte {
	header := binary.BigEndian.AppendUint32([]byte{encryptedType}, uint32(len(plain)+29))
	return slices.Concat(header, sealed(version, plain, header))
}

func state(versions string) []byte {
	return message(stateType, record("Nodes", int64(1), "Join", true), record("Name", "n9", "Vsn", versions))
}

var ping = message(pingType, record("SeqNo", int64(255)))

func harmful() map[string][]byte {
	return map[string][]byte{
		"empty":                     {},
		"huge user message":         message(userType, record("UserMsgLen", int64(1)<<60)),
		"decompresses to nothing":   compressed(nil),
		"decompresses to too much":  compressed(slices.Concat(ping, make([]byte, maxStateBytes))),
		"compressed twice":          compressed(compressed(ping)),
		"compressed in a compound":  compound(compressed(ping)),
		"deep compound":             compound(compound(compound(ping))),
		"short versions":            state("\x01"),
		"no versions":               compressed(state("")),
		"alive with short versions": message(aliveType, record("Node", "n9", "Vsn", "\x01")),
		"a million nodes":           message(stateType, record("Nodes", int64(1)<<20)),
		"user state":                message(stateType, record("UserStateLen", int64(20)<<20)),
		"field twice":               message(stateType, record("Nodes", int64(1)<<20, "Nodes", int64(0))),
		"huge extension":            {pingType, 0x81, 0xa1, 'X', 0xc9, 0x7f, 0xff, 0xff, 0xff, 1},
	}
}

// startWith starts a node that sends no packet and opens no connection, whatever address a message
// names.
func startWith(t testing.TB, keys [][]byte, alsoPlain bool) *Gossip {
	g := New(clustertest.Quiet(), NewBook("n1"))
	cfg := &Options{Bind: "127.0.0.1:0", PeerAddr: "127.0.0.1:1", Keys: keys, AlsoPlain: alsoPlain, Logger: clustertest.Quiet(), Network: mute{}}
	if err := g.Start(cfg, Member{ID: "n1"}, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() })
	return g
}

type mute struct{ network.Network }

func (mute) Dial(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }

func (mute) Listen(_ context.Context, addr string) (net.Listener, error) {
	return net.Listen("tcp", addr)
}

func (mute) ListenPacket(_ context.Context, addr string) (net.PacketConn, error) {
	conn, err := net.ListenPacket("udp", addr)
	return mutePackets{conn}, err
}

type mutePackets struct{ net.PacketConn }

func (mutePackets) WriteTo(b []byte, _ net.Addr) (int, error) { return len(b), nil }

// deliver sends a packet, and a message on a connection. It returns the answer to the latter.
func deliver(t *testing.T, g *Gossip, packet, stream []byte) []byte {
	udp, err := net.Dial("udp", g.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	_, _ = udp.Write(packet) // it may be too long
	conn := connect(t, g).(*net.TCPConn)
	_, _ = conn.Write(stream) // the node may hang up first
	_ = conn.CloseWrite()
	answer, _ := io.ReadAll(conn)
	return answer
}

func TestNoMessageAtTheGossipPortCrashesANode(t *testing.T) {
	open, closed, both := startWith(t, nil, false), startWith(t, [][]byte{testKey}, false), startWith(t, [][]byte{testKey}, true)
	wantDropped := func(name string, g *Gossip, packet, stream []byte) {
		if answer := deliver(t, g, packet, stream); len(answer) > 0 || g.port.screen.packet(packet) == nil {
			t.Errorf("%s: memberlist has got it, and answers %q", name, answer)
		}
	}
	for name, m := range harmful() {
		for _, g := range []*Gossip{open, closed, both} {
			wantDropped(name, g, m, m)
		}
		wantDropped(name+", encrypted", closed, sealed(1, m, nil), sealedStream(1, m))
	}
	wantDropped("a copy with another version", closed, sealed(0, ping, nil), sealedStream(0, ping))

	if len(deliver(t, open, ping, ping)) == 0 || len(deliver(t, closed, nil, sealedStream(1, compressed(ping)))) == 0 {
		t.Error("a ping gets no answer")
	}
	if err := closed.port.screen.packet(sealed(1, compressed(compound(ping)), nil)); err != nil {
		t.Errorf("an ordinary packet: %v", err)
	}
}

func TestNoAnswerOfASeedCrashesANode(t *testing.T) {
	g := startGossip(t, "n1", "127.0.0.1:0")
	seed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer seed.Close()
	for name, m := range harmful() {
		go func() {
			if conn, err := seed.Accept(); err == nil {
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(time.Minute))
				_, _ = conn.Write(sealedStream(1, m))
				_, _ = io.Copy(io.Discard, conn)
			}
		}()
		if g.Join([]string{seed.Addr().String()}) == nil {
			t.Errorf("%s: the node has joined", name)
		}
	}
}

func FuzzGossipPort(f *testing.F) {
	for _, m := range harmful() {
		f.Add(m)
	}
	const versions = "\x01\x05\x02\x00\x00\x00"
	f.Add(state(versions))
	f.Add(compound(message(aliveType, record("Node", "n9", "Incarnation", int64(1), "Meta", `{"i":"n9"}`, "Vsn", versions))))
	g := startWith(f, [][]byte{testKey}, true)
	f.Fuzz(func(t *testing.T, m []byte) {
		deliver(t, g, m, m)
		deliver(t, g, sealed(1, compressed(m), nil), sealedStream(1, compressed(m)))
		if len(deliver(t, g, ping, ping)) == 0 {
			t.Error("the node answers no more")
		}
	})
}

func TestProbeForAnEarlierMemberShowsThatItsClusterLives(t *testing.T) {
	g := startWith(t, [][]byte{testKey}, false)
	probe := func(to string) []byte { return message(pingType, record("Node", to, "SourceNode", "n3")) }
	for i, packet := range [][]byte{sealed(1, probe("n1"), nil), probe("earlier"), sealed(1, probe("earlier"), nil)} {
		if err, want := g.port.screen.packet(packet), []string{"", "", "n3"}[i]; err != nil || g.Seeker() != want {
			t.Errorf("after packet %d, the seeker is %q, want %q; error: %v", i, g.Seeker(), want, err)
		}
	}
}
