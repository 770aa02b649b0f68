package command

// This file returns the elements of a delivery that nobody has confirmed.

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// returnDelivery puts the elements back, unless they would have expired with their key. If the key
// has another type now, the command fails, and the record stays.
func returnDelivery(tx Tx, id delivery.ID, version uint64) Reply {
	renewal, _ := tx.Lookup(id.RenewalKey())
	if renewal.Version > version {
		return NilArray()
	}
	value, _, found := fetch(tx, id.Key())
	dropDelivery(tx, id)
	if !found {
		return NilArray()
	}
	returns := takeFromReceipt(tx, id)
	if !returns {
		return NilArray()
	}
	record, err := delivery.ParseRecord(value)
	must(err)
	c, expired := openForReturn(tx, &record)
	if expired {
		return NilArray()
	}
	places := selectReturning(tx, &record, renewal.ValueLen > 0)
	returnTo := returnToList
	if record.Kind() == keyspace.SortedSet {
		returnTo = returnToSortedSet
	}
	c.drains = true // the elements only move
	returned := returnTo(tx, c, &record, places)
	givenUp := len(record.Elements) - len(places)
	return Array(Bulk(record.List), Int(int64(returned)), Int(int64(givenUp)))
}

// openForReturn opens the key of a record. If the pop has emptied the key, it gets its expiry back.
func openForReturn(tx Tx, record *delivery.Record) (c *collection, expired bool) {
	db := databaseOf(tx)
	if meta, found := tx.Lookup(record.List); found && meta.Kind.Type() != record.Kind() {
		panic(*refuse("the key %q in database %d has another type now: delete or rename it", quote(record.List, maxQuoted), db))
	}
	c = openCollection(tx, record.List, record.Kind())
	noted, _, found := fetch(tx, delivery.ExpiryKey(db, record.List))
	if !found || c.exists || integer(noted) != record.ExpireAt {
		return c, false
	}
	c.expireAt = record.ExpireAt
	return c, record.ExpireAt <= tx.Now()
}

// selectReturning returns the places of the elements that have not reached delivery.MaxResets, and
// notes their counts of resets.
func selectReturning(tx Tx, record *delivery.Record, reset bool) (places []int) {
	key := delivery.ResetsKey(databaseOf(tx), record.List)
	before, _, _ := fetch(tx, key)
	resets := delivery.Resets(bytes.Clone(before))
	for i, element := range record.Elements {
		var count byte
		if i < len(record.Resets) {
			count = record.Resets[i]
		}
		if reset {
			count++
		}
		if count < delivery.MaxResets {
			places = append(places, i)
			resets = resets.Add(element, count)
		}
	}
	saveResets(tx, key, before, resets)
	return places
}

// returnToList pushes elements back at the end from which they came, and returns their number.
func returnToList(tx Tx, c *collection, record *delivery.Record, places []int) (returned int) {
	end := listEnd(record.Right)
	for _, i := range slices.Backward(places) {
		if !isCanceledInRQ(tx, record.List, record.Elements[i]) {
			end.push(c, record.Elements[i])
			returned++
		}
	}
	if returned > 0 {
		saveAs(tx, c, eventList, end.pushName())
	}
	for _, i := range places {
		element := record.Elements[i]
		removeRQTraces(tx, record.List, element)
	}
	return returned
}

// returnToSortedSet is returnToList for a sorted set. A member that is there again keeps its score.
func returnToSortedSet(tx Tx, c *collection, record *delivery.Record, places []int) (returned int) {
	z := sortedOf(c)
	for _, i := range slices.Backward(places) {
		if _, present := z.Score(record.Elements[i]); !present {
			z.Put(record.Elements[i], record.Scores[i])
			returned++
		}
	}
	if returned > 0 {
		saveAs(tx, c, eventZset, "zadd")
	}
	return returned
}
