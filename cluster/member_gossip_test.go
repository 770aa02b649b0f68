package cluster

import (
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"io"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// msgpack encodes a map. Its arguments are a name, the encoded value, the next name, and so on.
func msgpack(fields ...string) string {
	b := []byte{0x80 | byte(len(fields)/2)}
	for i := 0; i < len(fields); i += 2 {
		b = append(b, packed(fields[i])...)
		b = append(b, fields[i+1]...)
	}
	return string(b)
}

func packed(text string) string { return string([]byte{0xa0 | byte(len(text))}) + text }

func packedInt(n uint64) string { return string(binary.BigEndian.AppendUint64([]byte{0xd3}, n)) }

// TestHostileGossipDoesNotEndTheNode: before this was fixed, each of these short messages ended the
// process.
func TestHostileGossipDoesNotEndTheNode(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var nothing bytes.Buffer
		must(t, lzw.NewWriter(&nothing, lzw.LSB, 8).Close())
		c, n := oneNode(t, nil)
		for what, message := range map[string]string{
			"a user message of 2^60 bytes":    "\x08" + msgpack("UserMsgLen", packedInt(1<<60)),
			"a compressed message of nothing": "\x09" + msgpack("Algo", "\x00", "Buf", packed(nothing.String())),
			"a member with a tenth of a version": "\x06" + msgpack("Nodes", "\x01", "UserStateLen", "\x00", "Join", "\xc3") +
				msgpack("Name", packed("x"), "Addr", packed("\x7f\x00\x00\x01"), "Port", "\x01", "Meta", packed(""), "Incarnation", "\x01",
					"State", "\x00", "Vsn", packed("\x01")),
		} {
			conn, err := clustertest.Network(t).Dial(t.Context(), n.GossipAddr())
			if err != nil {
				t.Fatalf("before %s: %v", what, err)
			}
			must(t, conn.SetDeadline(time.Now().Add(5*time.Second)))
			if _, err := conn.Write([]byte(message)); err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			_, _ = io.ReadAll(conn) // until the node closes the connection
			_ = conn.Close()
		}
		c.write("still", "here")
	})
}
