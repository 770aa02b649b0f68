package redismove

// This file reads a stream of an RDB file a page at a time, with its pending entries.

import (
	"fmt"

	"github.com/raftcask/raftcask/internal/data/rdb"
)

// fileEntry is an entry of a stream, or only the id of one that was removed and is still pending.
type fileEntry struct {
	member
	deliveries []rdb.Delivery
}

func (e fileEntry) removed() bool { return len(e.member) == 1 }

// eachStreamPage is eachPage for a stream.
func (j *fileJob) eachStreamPage(k fileKey, visit func([]fileEntry) error) error {
	var page []fileEntry
	items, bytes := 0, 0
	err := k.value.Each(func(m rdb.Member) error {
		e := fileEntry{member{idText(m.ID)}, m.Deliveries}
		for _, word := range m.Fields {
			e.member = append(e.member, string(word))
		}
		page, items, bytes = append(page, e), items+1+len(e.deliveries), bytes+e.bytes()
		if items < maxPageMembers && bytes < pageBytes {
			return nil
		}
		full := page
		page, items, bytes = nil, 0, 0
		j.members.Add(int64(len(full)))
		return visit(full)
	})
	if err != nil || len(page) == 0 {
		return err
	}
	return visit(page)
}

func idText(id rdb.ID) string { return fmt.Sprintf("%d-%d", id.Ms, id.Seq) }

// groupOf returns a group without its pending entries.
func groupOf(g rdb.Group) *group {
	converted := &group{name: string(g.Name), last: idText(g.Last), read: g.Read}
	for _, c := range g.Consumers {
		converted.consumers = append(converted.consumers, string(c.Name))
	}
	return converted
}

// ownerOfReleased holds the entries that were given back with XNACK, until a worker claims them.
const ownerOfReleased = "raftcask:released"

func ownerOf(g *rdb.Group, delivery rdb.Delivery) string {
	if delivery.Consumer == rdb.Released {
		return ownerOfReleased
	}
	return string(g.Consumers[delivery.Consumer].Name)
}
