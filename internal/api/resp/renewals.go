package resp

// This file finds the renewals in input that the session cannot parse yet, because a command waits.
// The dispatcher keeps their leases meanwhile (dispatch.Client.HeldBack).

import "bytes"

// renewalHead is what precedes the id in LEASE RENEW. The search does not know where commands
// begin. So it also finds a renewal inside a value, which renews a lease that the client may renew
// anyway.
var renewalHead = []byte("*3\r\n$5\r\nLEASE\r\n$5\r\nRENEW\r\n$36\r\n")

const leaseIDBytes = 36

// renewalFinder searches input that comes in pieces.
type renewalFinder struct {
	begun []byte // the end of the input so far, if a renewal may have begun there
}

// search passes the id of each renewal that ends in the piece to found.
func (f *renewalFinder) search(piece []byte, found func(id []byte)) {
	whole := len(renewalHead) + leaseIDBytes
	if len(f.begun) > 0 {
		piece, f.begun = append(f.begun, piece...), nil
	}
	for at := bytes.IndexByte(piece, '*'); at >= 0; at = bytes.IndexByte(piece, '*') {
		piece = piece[at:]
		switch n := min(len(piece), len(renewalHead)); {
		case !bytes.EqualFold(piece[:n], renewalHead[:n]):
		case len(piece) < whole:
			f.begun = bytes.Clone(piece)
			return
		default:
			found(piece[len(renewalHead):whole])
		}
		piece = piece[1:]
	}
}

// findRenewals implements dispatch.Origin.FindRenewals. The method readMore goes on from there.
func (c *session) findRenewals() {
	a := &c.conn.ahead
	a.renewals = renewalFinder{}
	a.renewals.search(c.parser.Unread(), c.client.HeldBack)
	for _, chunk := range a.chunks {
		a.renewals.search(chunk, c.client.HeldBack)
	}
}

// readBeside implements dispatch.Origin.ReadAhead.
func (c *session) readBeside() (stop func()) {
	return c.conn.readAhead(0, func(end error) {
		if end != nil {
			c.client.ForgetHeldBack()
		}
	})
}
