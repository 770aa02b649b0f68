package gossip

// memberlist trusts the lengths in a message, and panics or runs out of memory if they are wrong.
// So the port screens each message first, and passes on only the forms that raftcask's nodes send.

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/memberlist"
)

// The first byte of a message is its type.
const (
	pingType byte = iota
	indirectPingType
	ackType
	suspectType
	aliveType
	deadType
	stateType
	compoundType
	userType // raftcask sends none
	compressedType
	encryptedType
	nackType
	checksumType
	errorType
)

const (
	maxUnpackedPacketBytes = 16 << 10 // memberlist fills a packet with 1,400 bytes
	maxCompoundDepth       = 2
	maxStateNodes          = 8192 // more real nodes do not fit into maxStateBytes
	versionCount           = 6    // the lowest, highest and present version of two protocols
)

// screen checks the messages that arrive at the gossip port.
type screen struct {
	ring    *memberlist.Keyring   // nil: gossip is not encrypted
	onProbe func(from, to string) // gets the ids in each ping by UDP whose sender has the secret
}

// packet returns an error if memberlist must not get a UDP packet.
func (s screen) packet(b []byte) error {
	plain, opened, err := s.decrypt(b, nil)
	if err != nil {
		return err
	}
	if opened {
		b = plain
	} else if s.ring != nil {
		s.onProbe = func(_, _ string) {}
	}
	const checksumBytes = 5
	if len(b) >= checksumBytes && b[0] == checksumType {
		b = b[checksumBytes:]
	}
	if len(b) > 0 && b[0] == compressedType {
		if b, err = decompress(bytes.NewReader(b[1:]), maxUnpackedPacketBytes); err != nil {
			return err
		}
	}
	return s.part(b, 0)
}

// part checks the contents of a packet, or a part of a compound message.
func (s screen) part(b []byte, depth int) error {
	if len(b) == 0 {
		return io.ErrUnexpectedEOF
	}
	r := bytes.NewReader(b[1:])
	switch b[0] {
	case pingType:
		ping, err := readRecord(r)
		s.onProbe(string(ping["SourceNode"].bytes), string(ping["Node"].bytes))
		return err
	case indirectPingType, ackType, nackType, suspectType, deadType:
		_, err := readRecord(r)
		return err
	case aliveType:
		return screenNode(r)
	case compoundType:
		return s.compound(b[1:], depth)
	}
	return fmt.Errorf("unexpected type %d", b[0])
}

// compound checks a count of one byte, as many lengths of two bytes, and the parts.
func (s screen) compound(b []byte, depth int) error {
	if depth == maxCompoundDepth {
		return errors.New("compound messages are nested too deeply")
	}
	if len(b) == 0 || len(b) < 1+2*int(b[0]) {
		return io.ErrUnexpectedEOF
	}
	parts := b[1+2*int(b[0]):]
	for i := range int(b[0]) {
		length := int(binary.BigEndian.Uint16(b[1+2*i:]))
		if length > len(parts) {
			return io.ErrUnexpectedEOF
		}
		if err := s.part(parts[:length], depth+1); err != nil {
			return err
		}
		parts = parts[length:]
	}
	return nil
}

// stream reads one message from a connection, and returns an error if memberlist must not get it.
func (s screen) stream(r io.Reader) error {
	kind, err := readBytes(r, 1)
	if err != nil {
		return err
	}
	if kind[0] != encryptedType {
		return screenPlain(io.MultiReader(bytes.NewReader(kind), r), false)
	}
	length, err := readBytes(r, 4)
	if err != nil {
		return err
	}
	sealed, err := readBytes(r, uint64(binary.BigEndian.Uint32(length)))
	if err != nil {
		return err
	}
	plain, opened, err := s.decrypt(sealed, append(kind, length...))
	if !opened {
		return err // if it is nil, memberlist tells the sender that the secrets differ
	}
	return screenPlain(bytes.NewReader(plain), false)
}

func screenPlain(r io.Reader, decompressed bool) error {
	kind, err := readBytes(r, 1)
	switch {
	case err != nil:
		return err
	case kind[0] == pingType, kind[0] == ackType, kind[0] == errorType:
		_, err = readRecord(r)
		return err
	case kind[0] == stateType:
		return screenState(r)
	case kind[0] == compressedType && !decompressed:
		plain, err := decompress(r, maxStateBytes)
		if err != nil {
			return err
		}
		return screenPlain(bytes.NewReader(plain), true)
	}
	return fmt.Errorf("unexpected type %d", kind[0])
}

// screenState checks the list of all nodes that the sender knows.
func screenState(r io.Reader) error {
	header, err := readRecord(r)
	if err != nil {
		return err
	}
	nodes, userBytes := header["Nodes"].number, header["UserStateLen"].number
	if nodes > maxStateNodes || userBytes != 0 {
		return fmt.Errorf("a state of %d nodes and %d further bytes", nodes, userBytes)
	}
	for range nodes {
		if err := screenNode(r); err != nil {
			return err
		}
	}
	return nil
}

func screenNode(r io.Reader) error {
	node, err := readRecord(r)
	switch {
	case err != nil:
		return err
	case len(node["Vsn"].bytes) < versionCount:
		return errors.New("a node's list of versions is too short")
	case len(node["Meta"].bytes) > memberlist.MetaMaxSize:
		return errors.New("a node's description is too long")
	}
	return nil
}

func decompress(r io.Reader, maxBytes int) ([]byte, error) {
	message, err := readRecord(r)
	if err != nil {
		return nil, err
	}
	plain, err := io.ReadAll(io.LimitReader(lzw.NewReader(bytes.NewReader(message["Buf"].bytes), lzw.LSB, 8), int64(maxBytes)+1))
	if len(plain) > maxBytes {
		return nil, fmt.Errorf("it decompresses to more than %d bytes", maxBytes)
	}
	return plain, err
}

// decrypt tries each key on a version byte, a nonce, and the output of AES-GCM.
func (s screen) decrypt(sealed, header []byte) (plain []byte, opened bool, _ error) {
	if s.ring == nil || len(sealed) == 0 {
		return nil, false, nil
	}
	for _, key := range s.ring.GetKeys() {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, false, err
		}
		gcm, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return nil, false, err
		}
		if plain, err = gcm.Open(nil, nil, sealed[1:], header); err != nil {
			continue
		}
		// The version is not authenticated. If a copy of a real message says 0, memberlist cuts off
		// a padding that is not there.
		if sealed[0] != 1 {
			return nil, false, fmt.Errorf("unexpected version %d of the encryption", sealed[0])
		}
		return plain, true, nil
	}
	return nil, false, nil
}
