package resp

// EXEC after MULTI PREVIEW keeps the watched keys, and adds those that its commands have read.

import (
	"maps"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// fewWatched is how many watched keys a preview always checks. That is cheaper than the risk of a
// second request.
const fewWatched = 64

// preview answers EXEC after MULTI PREVIEW.
//
// If each preview checked all watched keys, a transaction would take time by the square of its
// reads. But a key that has not changed since the last check shows what it would have shown then.
// So with many watched keys, the check is only made for a key that may be newer.
func (c *session) preview(data []dispatch.Request) command.Reply {
	c.finishBatch()
	if c.tx.checkedAt != 0 && len(c.tx.watched) > fewWatched && len(data) > 0 {
		p, ran := c.runPreview(nil, data)
		if !ran || c.readNothingNew(&p) {
			return c.watchRead(&p)
		}
	}
	p, ran := c.runPreview(slices.Collect(maps.Values(c.tx.watched)), data)
	if ran {
		c.tx.checkedAt = p.Index
	}
	return c.watchRead(&p)
}

// readNothingNew reports whether the keys of a preview were the same at the last check.
func (c *session) readNothingNew(p *command.Preview) bool {
	since := c.tx.checkedAt
	if p.Version > since {
		return false
	}
	watched := p.MissingSince(since)
	if watched == nil {
		return true
	}
	// The leader may have to search its log, which must cost less than checking all keys.
	const keysPerEntry = 16
	if p.Index > since+uint64(len(c.tx.watched)/keysPerEntry) {
		return false
	}
	var call dispatch.Batch
	refused := c.client.AddTransaction(&call, command.TxPlain, watched, nil)
	return refused == nil && c.exec(&call)[0].Kind() == command.KindArray
}

// runPreview passes a preview to the backend. Unless it has run, the result has only a reply.
func (c *session) runPreview(watched []command.Watched, data []dispatch.Request) (p command.Preview, ran bool) {
	var call dispatch.Batch
	if refused := c.client.AddTransaction(&call, command.TxPreview, watched, data); refused != nil {
		return command.Preview{Reply: *refused}, false
	}
	c.tx.asking++ // so that no read is stale
	reply := c.exec(&call)[0]
	c.tx.asking--
	p, ran = command.ParsePreview(&reply)
	if !ran {
		p.Reply = reply
	}
	return p, ran
}

// watchRead watches the keys that a preview has read, and returns its reply.
func (c *session) watchRead(p *command.Preview) command.Reply {
	for _, w := range p.Read {
		c.tx.add(w)
	}
	if limit := c.srv.cfg.MaxCommandBytes; c.tx.watchedBytes() > limit {
		c.tx.watched, c.tx.copies, c.tx.blind = nil, 0, true
		return tooLarge(limit)
	}
	return p.Reply
}
