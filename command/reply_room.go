package command

// maxReplyBytes is how long the values or keys in a reply may be anywhere. A reply is built in
// memory, so a longer one needs a transaction that has room for it.
const maxReplyBytes = 64 << 20

// Roomy is a Tx in which a reply may be longer than 64 MiB. It is not meant for other programs.
type Roomy interface {
	// ReplyRoom returns the limit. It may first wait until other long replies are built.
	ReplyRoom() (bytes int)
}

// room limits one reply. Without a transaction, the limit is maxReplyBytes.
type room struct {
	tx    Tx
	limit int // 0 until the reply has outgrown maxReplyBytes
}

// fits reports whether the reply may have n bytes.
func (r *room) fits(n int) bool {
	if n > maxReplyBytes && r.limit == 0 {
		r.limit = max(maxReplyBytes, replyRoom(r.tx))
	}
	return n <= maxReplyBytes || n <= r.limit
}

// need ends the command, before it has changed anything, unless the reply may have n bytes.
func (r *room) need(n int) {
	if !r.fits(n) {
		panic(*refuse("the reply would be longer than %d bytes: ask for a part at a time", r.limit))
	}
}
