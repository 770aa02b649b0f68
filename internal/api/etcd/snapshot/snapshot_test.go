package snapshot

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// history returns a file with so many random versions, and the keys that are left after them.
func history(t testing.TB, versions int) (file []byte, keys map[string]string) {
	var out bytes.Buffer
	size := int64(0)
	for _, w := range []func() *Writer{func() *Writer { return NewWriter(nil, 0) }, func() *Writer { return NewWriter(&out, size) }} {
		writer, random := w(), rand.New(rand.NewPCG(1, 2))
		keys = map[string]string{}
		for i := range versions {
			kv, deleted := &mvccpb.KeyValue{Key: fmt.Append(nil, random.IntN(500))}, random.IntN(5) == 0
			if delete(keys, string(kv.Key)); !deleted {
				kv.Value = []byte(strings.Repeat("v", random.IntN(2000)+i/100%2*3000))
				keys[string(kv.Key)] = string(kv.Value)
				kv.CreateRevision, kv.ModRevision, kv.Version = 2, int64(2+i/3), 1
			}
			encoded, err := proto.Marshal(kv)
			check(t, err)
			check(t, writer.Add(mvcc.Place{Revision: int64(2 + i/3), Number: int64(i % 3)}, deleted, encoded))
		}
		var err error
		size, err = writer.Finish(int64(versions), maps.All(map[int64]int64{-7: 10, 1: 60}))
		check(t, err)
	}
	return out.Bytes(), keys
}

func readAll(file []byte, windowBytes int) (*File, map[string]string, error) {
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return nil, nil, err
	}
	f.windowBytes = windowBytes
	for keys, last := map[string]string{}, ""; ; {
		kv, err := f.Next()
		if kv == nil {
			return f, keys, err
		}
		if string(kv.Key) <= last {
			return nil, nil, fmt.Errorf("%q follows %q", kv.Key, last)
		}
		last, keys[string(kv.Key)] = string(kv.Key), string(kv.Value)
	}
}

func TestBboltAcceptsTheFileAndWhatItWritesIsRead(t *testing.T) {
	for _, versions := range []int{0, 1, 3, 230, 235, 240, 245, 1500} { // some have about fanOut leaves
		file, want := history(t, versions)
		f, got, err := readAll(file, 5000)
		if check(t, err); !maps.Equal(got, want) || !slices.Equal(f.Leases, []Lease{{ID: 1, TTL: 60}, {ID: -7, TTL: 10}}) || versions > 2 && f.Revision != int64(versions) {
			t.Fatalf("%d versions: %d keys, want %d; leases %v, revision %d", versions, len(got), len(want), f.Leases, f.Revision)
		}

		// Deleting all but the last version merges every page, and makes the bucket an inline one.
		path := filepath.Join(t.TempDir(), "db")
		check(t, os.WriteFile(path, file[:len(file)-sha256.Size], 0o600))
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
		check(t, err)
		check(t, db.Update(func(tx *bbolt.Tx) error {
			for err := range tx.Check() {
				t.Errorf("%d versions: %v", versions, err)
			}
			keys := tx.Bucket([]byte(keyBucket))
			for i := range versions {
				place := placeKey(mvcc.Place{Revision: int64(2 + i/3), Number: int64(i % 3)})
				check(t, keys.Delete(place))
				check(t, keys.Delete(append(place, tombstone)))
			}
			check(t, tx.Bucket([]byte(usersBucket)).Put([]byte("root"), nil))
			return keys.Put(placeKey(mvcc.Place{Revision: 9999}), []byte("\x0a\x01k\x10\x02\x18\x8f\x4e\x20\x01\x2a\x01v"))
		}))
		check(t, db.Close())
		file, err = os.ReadFile(path)
		check(t, err)
		if f, got, err = readAll(file, 5000); err != nil || !maps.Equal(got, map[string]string{"k": "v"}) || f.Revision != 9999 || f.Users != 1 {
			t.Fatalf("%d versions, after bbolt: %d keys, %v", versions, len(got), err)
		}
	}
}

func TestDamagedOrCutFileIsRefused(t *testing.T) {
	file, _ := history(t, 20)
	flipped := bytes.Clone(file)
	flipped[len(file)/2]++
	for name, bad := range map[string][]byte{"flipped": flipped, "cut": file[:len(file)-100], "cut at a page": file[:len(file)-sha256.Size-pageBytes]} {
		if _, _, err := readAll(bad, defaultWindowBytes); err == nil {
			t.Errorf("a file that is %s is read", name)
		}
	}
}

func TestWrongRevisionsAreFoundBeforeAnImportBegins(t *testing.T) {
	file, _ := history(t, 3)
	file = file[:len(file)-sha256.Size]
	const good = "\x10\x02\x18\x02\x20\x01" // the revisions of the first and last put, and the version
	for _, bad := range []string{good, "\x10\x03\x18\x02\x20\x01", "\x10\x02\x18\x7f\x20\x01", "\x10\x02\x18\x02\x20\x00"} {
		changed := bytes.Replace(file, []byte(good), []byte(bad), 1)
		if _, err := Open(bytes.NewReader(changed), int64(len(changed))); (err == nil) != (bad == good) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// FuzzOpen changes a file without a checksum, which must end in keys or in an error.
func FuzzOpen(f *testing.F) {
	file, _ := history(f, 12)
	file = file[:len(file)-sha256.Size]
	for page := 0; page < len(file); page += pageBytes {
		for _, at := range []int{8, 10, 13, 20, 24, 31} {
			f.Add(uint(page+at), []byte{0xff})
		}
	}
	f.Fuzz(func(_ *testing.T, at uint, change []byte) {
		changed := bytes.Clone(file)
		copy(changed[at%uint(len(file)):], change)
		_, _, _ = readAll(changed, 300)
	})
}

// counted counts the bytes that are read from a file.
type counted struct {
	*bytes.Reader
	read int
}

func (c *counted) ReadAt(b []byte, offset int64) (int, error) {
	c.read += len(b)
	return c.Reader.ReadAt(b, offset)
}

func TestManyKeysDoNotMakeTheFileBeReadAgainAndAgain(t *testing.T) {
	file, want := history(t, 1500)
	in := &counted{Reader: bytes.NewReader(file)}
	f, err := Open(in, int64(len(file)))
	check(t, err)
	f.windowBytes, in.read = 1000, 0
	for range want {
		_, err := f.Next()
		check(t, err)
	}
	if in.read > 3*len(file) {
		t.Errorf("%d keys in a file of %d bytes took %d bytes of reading", len(want), len(file), in.read)
	}
}
