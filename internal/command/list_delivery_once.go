package command

// A pop can have both a receipt and a delivery. The receipt keeps its job for a client that asks
// again, and the delivery brings the job back if nobody does. The slot decides between them:
//
//   - The client settles the next number. That confirms the delivery.
//   - The client fetches the job from the receipt. That only renews the delivery, because this reply
//     can be lost too.
//   - The job returns. That empties the receipt, so the pop counts as not applied.

import (
	"bytes"
	"encoding/hex"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// confirmPrevious ends the delivery of the number before the call's own, if there is one.
func (c *Call) confirmPrevious(tx Tx) {
	id := delivery.TicketID(c.DB, receipt.Ticket{Key: c.ticket.Key, Number: c.ticket.Number - 1})
	if _, found := tx.Lookup(id.Key()); found {
		dropDelivery(tx, id)
	}
}

// renewFetched gives the client time to confirm a job that it gets from its receipt.
func (c *Call) renewFetched(tx Tx) {
	if leader := tx.Env().Leader; leader != nil && leader.DisksFull() { // a refusal would withhold the job
		return
	}
	id := delivery.TicketID(c.DB, *c.ticket)
	if _, found := tx.Lookup(id.Key()); found {
		reportDeliveries(tx, nil, []delivery.ID{id}, nil)
	}
}

// takeFromReceipt empties the receipt of a job that is about to return. It returns false if the slot
// has gone on: then the client has the job.
func takeFromReceipt(tx Tx, id delivery.ID) (returns bool) {
	ticket := receipt.Ticket{Key: id.ReceiptKey()}
	if _, found := tx.Lookup(ticket.Key); !found {
		return true
	}
	last, _, err := tx.Receipt(ticket)
	if err != nil { // on doubt, a job returns
		return true
	}
	ticket.Number = last.Number
	if delivery.TicketID(id.DB(), ticket) != id {
		return false
	}
	tx.PutReceipt(ticket.Key, receipt.Receipt{Number: last.Number, Closed: true})
	return true
}

// nameWithPop returns the name under which a pop with a ticket is forwarded.
func nameWithPop(name []byte, pop *delivery.Pop) []byte {
	return hex.AppendEncode(append(bytes.Clone(name), ' ', popTag), pop.Append(nil))
}

// cutPopFromName is the inverse of nameWithPop. The name of a call with a caller has more spaces.
func (c *Call) cutPopFromName() (*delivery.Pop, error) {
	name, digits, found := bytes.Cut(c.Args[0], []byte{' ', popTag})
	if !found || bytes.Count(c.Args[0], []byte(" ")) > 1 {
		return nil, nil
	}
	encoded, err := hex.AppendDecode(nil, digits)
	if err != nil {
		return nil, err
	}
	c.Args[0] = name
	return delivery.ParsePop(encoded)
}
