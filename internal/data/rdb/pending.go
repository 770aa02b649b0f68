package rdb

// This file reads the pending entries of a stream in a file. There may be millions, so they stay
// on disk. A group has one list of them, and each consumer has a list of the ids that it owns. All
// these lists rise, as the entries do, so they are read side by side.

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
		g.Consumers = append(g.Consumers, d.consumer(version))
		n := d.length()
		lists.owned = append(lists.owned, listAt{d.offset(), n})
		d.skip(n, rawIDBytes)
	}
	if version >= 5 {
		lists.released = d.length()
		d.skip(lists.released, rawIDBytes)
	}
	d.groups = append(d.groups, lists)
}

// listReader is a place in a list.
type listReader struct {
	*decoder
	left uint64
}

// groupReader yields the pending entries of one group, with their owners.
type groupReader struct {
	all      listReader
	owned    []listReader
	owners   map[ID]int // the consumers, by the next id that each one owns
	released uint64     // how many entries without an owner are still to come

	next  Pending
	ended bool // next is not valid
}

func (f *File) readGroup(lists pendingLists) *groupReader {
	r := &groupReader{all: listReader{f.at(lists.all.offset), lists.all.length}, owners: map[ID]int{}, released: lists.released}
	for consumer, list := range lists.owned {
		r.owned = append(r.owned, listReader{f.at(list.offset), list.length})
		r.advanceConsumer(consumer)
	}
	r.advance()
	return r
}

func (r *groupReader) advance() {
	if r.all.left == 0 {
		check(len(r.owners) == 0 && r.released == 0)
		r.ended = true
		return
	}
	r.all.left--
	p := r.all.pending()
	check(r.next.ID.compare(p.ID) < 0)
	if consumer, owned := r.owners[p.ID]; owned {
		p.Consumer = consumer
		delete(r.owners, p.ID)
		r.advanceConsumer(consumer)
	} else {
		check(r.released > 0)
		r.released--
	}
	r.next = p
}

func (r *groupReader) advanceConsumer(consumer int) {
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

// Delivery says that an entry is pending in a group.
type Delivery struct {
	Group int // index in Stream.Groups
	Pending
}

// groupReaders are those of all groups of a stream.
type groupReaders []*groupReader

func (f *File) readGroups(groups []pendingLists) (all groupReaders) {
	for _, lists := range groups {
		all = append(all, f.readGroup(lists))
	}
	return all
}

// lowest returns the next id that is pending in any group.
func (all groupReaders) lowest() (id ID, found bool) {
	for _, r := range all {
		if r.ended {
			continue
		}
		if !found || r.next.ID.compare(id) < 0 {
			id, found = r.next.ID, true
		}
	}
	return id, found
}

// take returns the deliveries of an entry. The caller must have taken those of all lower ids.
func (all groupReaders) take(id ID) (deliveries []Delivery) {
	for group, r := range all {
		if !r.ended && r.next.ID == id {
			deliveries = append(deliveries, Delivery{group, r.next})
			r.advance()
		}
	}
	return deliveries
}
