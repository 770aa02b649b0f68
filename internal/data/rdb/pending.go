package rdb

// This file reads the pending entries of a stream in a file. There may be millions, so they stay
// on disk. A group has one list of them, and each consumer has a list of the ids that it owns. All
// these lists rise, so they are read side by side.

// listAt is a list in a file.
type listAt struct {
	offset int64
	length uint64
}

// pendingLists are the lists of one group.
type pendingLists struct {
	all      listAt
	owned    []listAt // by consumer
	released uint64
}

// placePending reads the rest of a group, and notes in d.groups where its lists are.
func (d *decoder) placePending(g *Group, version int) {
	const itemBytes = 32 // about what a pending entry takes in a payload
	var lists pendingLists
	lists.all.length = d.length()
	lists.all.offset = d.offset()
	for range lists.all.length {
		d.pending()
		d.size += itemBytes
	}
	for range d.partCount() {
		c, n := d.consumer(version), d.length()
		if d.flaw == nil {
			g.Consumers = append(g.Consumers, c)
			lists.owned = append(lists.owned, listAt{d.offset(), n})
		}
		d.skip(n, rawIDBytes)
	}
	if version >= 5 {
		lists.released = d.length()
		d.skip(lists.released, rawIDBytes)
	}
	if d.flaw == nil {
		d.groups = append(d.groups, lists)
	}
}

// listReader is a place in a list.
type listReader struct {
	*decoder
	left uint64
}

// PendingReader reads the pending entries of one group in order, with their owners.
type PendingReader struct {
	file     *File
	lists    pendingLists
	all      listReader
	owned    []listReader
	owners   map[ID]int // the consumers, by the next id that each one owns; nil until Next
	previous ID
}

// ReadPending reads nothing yet. group is an index in Stream.Groups.
func (k *Key) ReadPending(group int) *PendingReader {
	lists := k.groups[group]
	return &PendingReader{file: k.file, lists: lists, all: listReader{k.file.at(lists.all.offset), lists.all.length}}
}

// Next returns count entries, or fewer at the end.
func (r *PendingReader) Next(count int) (page []Pending, err error) {
	err = attempt(func() {
		if r.owners == nil {
			r.owners = map[ID]int{}
			for consumer, list := range r.lists.owned {
				r.owned = append(r.owned, listReader{r.file.at(list.offset), list.length})
				r.advanceConsumer(consumer)
			}
		}
		for ; r.all.left > 0 && len(page) < count; r.all.left-- {
			page = append(page, r.next())
		}
		check(r.all.left > 0 || len(r.owners) == 0 && r.lists.released == 0)
	})
	return page, err
}

func (r *PendingReader) next() Pending {
	p := r.all.pending()
	check(r.previous.compare(p.ID) < 0)
	r.previous = p.ID
	if consumer, owned := r.owners[p.ID]; owned {
		p.Consumer = consumer
		delete(r.owners, p.ID)
		r.advanceConsumer(consumer)
	} else {
		check(r.lists.released > 0)
		r.lists.released--
	}
	return p
}

func (r *PendingReader) advanceConsumer(consumer int) {
	list := &r.owned[consumer]
	if list.left == 0 {
		return
	}
	list.left--
	id := list.rawID()
	_, twice := r.owners[id]
	check(!twice)
	r.owners[id] = consumer
}
