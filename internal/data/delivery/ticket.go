package delivery

import (
	"encoding/binary"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// numberAt is where the id of a pop with a ticket has the low bits of the ticket's number.
const numberAt = idBytes - 2

// TicketID returns the id of a pop with a ticket. The delivery and the receipt find each other by it.
func TicketID(db int, t receipt.Ticket) (id ID) {
	id[0] = byte(db)
	copy(id[1:numberAt], t.Key[len(keyspace.ClientReceipts):])
	binary.BigEndian.PutUint16(id[numberAt:], uint16(t.Number))
	return id
}

// ReceiptKey returns the key of the ticket of a TicketID. For any other id, that key does not exist.
func (id ID) ReceiptKey() []byte {
	return append([]byte(keyspace.ClientReceipts), id[1:numberAt]...)
}
