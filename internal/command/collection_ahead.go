package command

// Queues such as BullMQ pop an id in a script, and then read the job under a key that contains the
// id. The dry runs of all workers see the same id, so the proposer would wait for each job of a
// cold backlog. Instead, the disk reads the same records for the ids that follow in the queue. A
// wrong guess changes no reply. The script must take the id before it reads the job, by a pop or by
// ZREM of the first member.

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

const (
	// jobsAhead lets the look-ahead pass a job for its id, its head and its leaves, and once more.
	jobsAhead = 256
	// A longer element than maxIDBytes is probably the job itself.
	maxIDBytes = 128
	// maxJobRecords limits the records of one job that are read ahead.
	maxJobRecords = 32
)

// poppedID is the last element that a script has taken from a queue, while the store is cold.
type poppedID struct {
	disk    tree.Disk
	id      []byte
	queue   []byte // as it is stored
	sorted  bool
	taking  tree.Taking
	earlier *poppedID // the last pop from another queue; may be nil

	followed []string // the records of the job that the script has read
	// job is the last key with the id that has nodes.
	job   []byte
	nodes tree.Nodes

	// These describe the following jobs, and are nil until they are needed.
	nextIDs   [][]byte
	nextNodes []tree.Nodes
}

// notePop follows the removal of count elements from one end of c, of which id was the first.
func (c *collection) notePop(id []byte, count int, backward bool) {
	b := c.tx.Bounds()
	if b == nil || len(id) == 0 || len(id) > maxIDBytes || c.Len() == 0 {
		return
	}
	disk := (*nodes)(c).ColdDisk()
	if disk == nil || (*nodes)(c).InDryRun() {
		return
	}
	p := &poppedID{
		disk: disk, id: bytes.Clone(id), queue: keyspace.InDatabase(databaseOf(c.tx), bytes.Clone(c.key)), sorted: c.kind == keyspace.SortedSet,
		taking: tree.Taking{Count: count, Backward: backward}, earlier: b.popped,
	}
	p.taking.Note(disk, p.queue)
	if p.earlier != nil && bytes.Equal(p.earlier.queue, p.queue) {
		p.earlier = p.earlier.earlier
	}
	if p.earlier != nil {
		p.earlier.earlier = nil
	}
	b.popped = p
}

// beforeRemoval comes before a script removes members of a sorted set by name. If they begin with the
// first one, that is a pop too: schedulers take the jobs that are due in this way.
func (c *collection) beforeRemoval(names [][]byte) {
	if c.tx.Bounds() == nil || (*nodes)(c).ColdDisk() == nil {
		return
	}
	z := sortedOf(c)
	if score, found := z.Score(names[0]); found && z.Rank(names[0], score, false) == 0 {
		count := min(len(names), z.Len())
		z.ReadAhead(0, count)
		c.notePop(names[0], count, false)
	}
}

// follow is called when the script has read a stored key.
func (p *poppedID) follow(key, value []byte, kind keyspace.Kind) {
	if p.earlier != nil {
		p.earlier.follow(key, value, kind)
	}
	number := p.nodes.Number(key)
	_, name, ofClient := keyspace.SplitDatabase(key)
	ofJob := number != 0 || ofClient && bytes.Contains(name, p.id)
	if !ofJob || len(p.followed) == maxJobRecords || slices.Contains(p.followed, string(key)) {
		return
	}
	p.followed = append(p.followed, string(key))
	if number == 0 && kind&keyspace.HasNodes != 0 {
		p.job, p.nodes, p.nextNodes = bytes.Clone(key), tree.NodesOf(value), nil
	}
	switch due := p.taking.Due(p.disk, len(value)); {
	case !due:
	case number == 0:
		p.fetch(p.nextKeys(key))
	default:
		p.fetch(p.nextNodeKeys(number))
	}
}

// nextKeys returns key with each of the following ids in place of this one.
func (p *poppedID) nextKeys(key []byte) (keys [][]byte) {
	if p.nextIDs == nil {
		p.nextIDs = p.upcoming()
	}
	at := bytes.LastIndex(key, p.id)
	for _, id := range p.nextIDs {
		keys = append(keys, slices.Concat(key[:at], id, key[at+len(p.id):]))
	}
	return keys
}

func (p *poppedID) upcoming() (ids [][]byte) {
	head, backward := p.disk.Peek(p.queue), p.taking.Backward
	if p.sorted {
		return members.Upcoming(p.disk, head, p.taking.Ahead(jobsAhead), backward)
	}
	end := func(items int) int {
		next, _ := atEnd(0, items, backward)
		return next
	}
	for _, item := range tree.Upcoming(p.disk, head, p.taking.Ahead(jobsAhead), backward, end) {
		ids = append(ids, item.Value)
	}
	return ids
}

// nextNodeKeys returns the node with a number for each following job whose head is cached.
func (p *poppedID) nextNodeKeys(number uint64) (keys [][]byte) {
	if p.nextNodes == nil {
		for _, job := range p.nextKeys(p.job) {
			if nodes := tree.NodesOf(p.disk.Peek(job)); nodes != nil {
				p.nextNodes = append(p.nextNodes, nodes)
			}
		}
	}
	for _, nodes := range p.nextNodes {
		keys = append(keys, nodes.Key(number))
	}
	return keys
}

func (p *poppedID) fetch(keys [][]byte) {
	n := 0
	for size := 0; n < len(keys) && size < tree.AheadBytes; n++ {
		size += p.disk.Size(keys[n])
	}
	p.disk.FetchAll(keys[:n])
}
