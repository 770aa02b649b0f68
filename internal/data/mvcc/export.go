package mvcc

import "encoding/binary"

// Placed is a version with its place in the history.
type Placed struct {
	KeyValue
	Place
}

// ReadVersions returns some of the versions that a read at a revision sees, and the events of that
// revision, in the order in which they were written. It begins at a place, and returns where to go
// on; the zero Place is both the beginning and the end. The revision must be held; see Hold.
func ReadVersions(records Records, revision int64, from Place) (list []Placed, next Place, err error) {
	s := &store{records: records}
	err = s.try(func() {
		if d := s.Deleting(); d != 0 && d <= revision {
			must(ErrBusy)
		}
		versions, end := s.walkVersions(position{from.Revision, from.Number}, revision)
		for i := range versions {
			if v := &versions[i]; v.Mod == revision || !v.deleted() && s.asOf(s.head(v.Key), revision).at == v.at {
				list = append(list, Placed{v.KeyValue, Place{v.at.revision, v.at.number}})
			}
		}
		next = Place{end.revision, end.number}
		switch now, _ := s.loadState(); {
		case now.Import != 0:
			must(ErrImporting)
		case now.horizon > revision:
			must(ErrCompacted)
		}
	})
	return list, next, err
}

// Granted is a lease, and the seconds for which it was granted.
type Granted struct{ ID, TTL int64 }

// ReadLeases returns all leases.
func ReadLeases(records Records) (leases []Granted, err error) {
	s := &store{records: records}
	err = s.try(func() {
		s.walk([]byte(leasePrefix), true, func(id, record []byte) bool {
			if l := decodeLease(int64(binary.BigEndian.Uint64(id)), record); l.live() {
				leases = append(leases, Granted{l.id, l.ttl})
			}
			return true
		})
	})
	return leases, err
}
