package mvcc

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// An import fills a store without keys from another one, and keeps revisions, versions and leases.
// From BeginImport to EndImport the store refuses all other requests, so nobody sees a part. If the
// import is interrupted, the next BeginImport removes what it has left.

// maxImportedRevision leaves room for all later revisions.
const maxImportedRevision = 1 << 62

func (s *store) runImport(r *Request, _ string) Result {
	if s.changed = true; r.Verb == BeginImport && r.Import != 0 {
		return Result{More: s.beginImport(r.Import)}
	}
	s.checkImport(r)
	switch p, follows := s.progress(); {
	case r.Verb == Import:
		s.importKeys(r)
	case r.Revision < 1 || r.Revision > maxImportedRevision:
		must(ErrFuture)
	case follows:
		s.endFollowing(&p, r.Revision)
	default:
		s.jump(max(s.Revision, r.Revision) + 1)
		s.Import, s.swept = 0, position{}
	}
	return Result{}
}

// checkImport refuses a request that does not belong to the import in progress.
func (s *store) checkImport(r *Request) {
	switch {
	case r.Import == 0:
		must(ErrMalformed)
	case r.Import != s.Import || s.needsWipe():
		must(refusal("this import has not begun, or another one has replaced it"))
	}
}

// needsWipe reports whether an import has yet to remove earlier records.
func (s *State) needsWipe() bool { return s.swept != position{} }

// beginImport removes some of the records that are there, and reports whether any is left.
func (s *store) beginImport(id int64) (more bool) {
	if s.Import == 0 && s.Keys+s.Leases > 0 {
		must(refusal("the cluster already has %d of etcd's keys and %d leases: an import needs none", s.Keys, s.Leases))
	}
	var names [][]byte
	prefix := []byte(keyspace.EtcdPrefix)
	_, err := s.records.Walk(prefix, prefix, func(name []byte, _ uint64, _ int) (take, stop bool) {
		if more = len(names) == sweepVersions; !more && !bytes.Equal(name, stateKey) {
			names = append(names, bytes.Clone(name))
		}
		return false, more
	})
	must(err)
	for _, name := range names {
		s.delete(name)
		if lease, ok := bytes.CutPrefix(name, []byte(leasePrefix)); ok {
			must(s.records.StopTimer(lease))
		}
	}
	s.State = State{Revision: s.Revision, Import: id}
	if s.jump(s.Revision); !more {
		s.swept = position{}
	}
	return more
}

func (s *store) importKeys(r *Request) {
	for i := range r.Then {
		switch op := &r.Then[i]; op.Verb {
		case Grant:
			s.grant(op, "")
		case Renew:
			s.start(s.needLease(op.Lease), op.Left)
		default:
			must(ErrMalformed)
		}
	}
	for _, kv := range r.KVs {
		s.importKey(kv)
		s.Revision = max(s.Revision, kv.Mod)
	}
}

func (s *store) importKey(kv KeyValue) {
	checkImportedKey(kv.Key)
	head := s.head(kv.Key)
	switch {
	case kv.Version < 1 || kv.Create < 1 || kv.Mod < kv.Create || kv.Mod > maxImportedRevision:
		must(ErrMalformed)
	case !head.deleted():
		must(ErrDuplicateKey)
	case kv.Lease != 0:
		s.needLease(kv.Lease)
	}
	s.insert(&version{KeyValue: kv, at: position{kv.Mod, s.Versions}}, &head)
}

func checkImportedKey(key []byte) {
	if len(key) == 0 || len(key) > MaxKeyBytes {
		must(refusal("a key of %d bytes cannot be imported: a key has 1 to %d", len(key), MaxKeyBytes))
	}
}
