package keyspace

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
)

// Receipts have two kinds of keys; see package receipt. A receipt belongs to no hash slot.
const (
	// ClientReceipts begins the receipts of ONCE.
	ClientReceipts = Prefix + "Oc"
	// NodeReceipts begins the receipts of the writes that nodes forward.
	NodeReceipts = Prefix + "On"

	receipts  = Prefix + "O"
	slotBytes = 12
)

// IsReceipt reports whether a key is among those of the receipts.
func IsReceipt(key string) bool { return len(key) > len(receipts) && key[:len(receipts)] == receipts }

// ClientReceipt returns the key of a user's slot. Another user gets another key for the same slot.
func ClientReceipt(user string, slot []byte) []byte {
	both := binary.AppendUvarint(make([]byte, 0, 128), uint64(len(user)))
	sum := sha256.Sum256(append(append(both, user...), slot...))
	return append(append(make([]byte, 0, len(ClientReceipts)+slotBytes), ClientReceipts...), sum[:slotBytes]...)
}

// NewNodeReceipt returns the key of a slot that no node has used.
func NewNodeReceipt() []byte {
	key := append([]byte(NodeReceipts), make([]byte, slotBytes)...)
	_, _ = rand.Read(key[len(NodeReceipts):]) // never fails
	return key
}

// ReceiptKind returns ClientReceipts or NodeReceipts for the key of a slot, and otherwise "".
func ReceiptKind(key []byte) string {
	for _, kind := range [...]string{ClientReceipts, NodeReceipts} {
		if len(key) == len(kind)+slotBytes && string(key[:len(kind)]) == kind {
			return kind
		}
	}
	return ""
}
