package bitcask_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask"
)

func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Panic(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := bitcask.Open(dir, nil)
	if err != nil {
		log.Panic(err)
	}
	if err := db.Put([]byte("greeting"), []byte("hello")); err != nil {
		log.Panic(err)
	}
	value, err := db.Get([]byte("greeting"))
	if err != nil {
		log.Panic(err)
	}
	fmt.Println(string(value))
	if err := db.Close(); err != nil {
		log.Panic(err)
	}
	// Output: hello
}

func ExampleOpen() {
	dir, remove := tempDir()
	defer remove()

	db, err := bitcask.Open(dir, nil)
	check(err)
	_, err = bitcask.Open(dir, nil) // one writer at a time
	fmt.Println(errors.Is(err, bitcask.ErrLocked))
	check(db.Close())
	// Output: true
}

func ExampleStore_Put() {
	db, done := openTemp(nil)
	defer done()

	check(db.Put([]byte("user:1"), []byte("ada")))
	check(db.Put([]byte("user:1"), []byte("grace")))
	value, err := db.Get([]byte("user:1"))
	fmt.Println(string(value), err)
	// Output: grace <nil>
}

func ExampleStore_Get() {
	db, done := openTemp(nil)
	defer done()

	value, err := db.Get([]byte("user:1"))
	switch {
	case errors.Is(err, bitcask.ErrNotFound):
		fmt.Println("no such user")
	case err != nil:
		log.Panic(err)
	default:
		fmt.Println(string(value))
	}
	// Output: no such user
}

func ExampleStore_GetInto() {
	db, done := openTemp(nil)
	defer done()
	check(db.Put([]byte("user:1"), []byte("ada")))
	check(db.Put([]byte("user:2"), []byte("bob")))

	var buf []byte
	for _, key := range [][]byte{[]byte("user:1"), []byte("user:2")} {
		var err error
		buf, err = db.GetInto(key, buf[:0])
		fmt.Println(string(buf), err)
	}
	// Output:
	// ada <nil>
	// bob <nil>
}

func ExampleStore_Delete() {
	db, done := openTemp(nil)
	defer done()
	check(db.Put([]byte("user:1"), []byte("ada")))

	check(db.Delete([]byte("user:1")))
	_, err := db.Get([]byte("user:1"))
	fmt.Println(err)
	// Output: bitcask: not found
}

func ExampleStore_PutWithTTL() {
	later := time.Duration(0) // lets this example move the clock
	start := time.Now()
	db, done := openTemp(&bitcask.Options{
		Now:   func() time.Time { return start.Add(later) },
		Merge: bitcask.MergePolicy{Disabled: true}, // so that no other goroutine reads that clock
	})
	defer done()

	check(db.PutWithTTL([]byte("session"), []byte("ada"), time.Hour))
	for _, later = range []time.Duration{59 * time.Minute, 61 * time.Minute} {
		value, err := db.Get([]byte("session"))
		fmt.Printf("after %s: %q, %v\n", later, value, err)
	}
	// Output:
	// after 59m0s: "ada", <nil>
	// after 1h1m0s: "", bitcask: not found
}

func ExampleStore_Update() {
	db, done := openTemp(nil)
	defer done()
	check(db.Put([]byte("todo:1"), []byte("call ada")))

	finish := func() error {
		return db.Update(func(tx *bitcask.Tx) error {
			task, err := tx.Get([]byte("todo:1"))
			if err != nil {
				return err // nothing is changed
			}
			if err := tx.Delete([]byte("todo:1")); err != nil {
				return err
			}
			return tx.PutWithTTL([]byte("done:1"), task, 24*time.Hour)
		})
	}
	fmt.Println(finish())
	fmt.Println(finish())
	check(db.Scan(nil, printPair))
	// Output:
	// <nil>
	// bitcask: not found
	// done:1=call ada
}

// Concurrent transactions never conflict, so none has to be tried again.
func ExampleStore_Update_counter() {
	db, done := openTemp(nil)
	defer done()

	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			check(db.Update(func(tx *bitcask.Tx) error {
				value, err := tx.Get([]byte("visits"))
				if err != nil && !errors.Is(err, bitcask.ErrNotFound) {
					return err
				}
				visits, _ := strconv.Atoi(string(value)) // 0 for a missing key
				return tx.Put([]byte("visits"), []byte(strconv.Itoa(visits+1)))
			}))
		})
	}
	all.Wait()
	check(db.Scan(nil, printPair))
	// Output: visits=100
}

func ExampleStore_View() {
	db, done := openTemp(nil)
	defer done()
	check(db.Put([]byte("user:1"), []byte("ada")))
	check(db.Put([]byte("user:2"), []byte("bob")))

	check(db.View(func(tx *bitcask.Tx) error {
		check(db.Delete([]byte("user:1"))) // writers go on, and the View does not see it
		return tx.Scan([]byte("user:"), printPair)
	}))
	// Output:
	// user:1=ada
	// user:2=bob
}

// A counter keeps its expiry, so it limits the requests of one minute.
func ExampleTx_TTL() {
	db, done := openTemp(nil)
	defer done()
	key := []byte("requests:ada")
	check(db.PutWithTTL(key, []byte("41"), time.Minute))

	check(db.Update(func(tx *bitcask.Tx) error {
		left, err := tx.TTL(key)
		if err != nil {
			return err
		}
		return tx.PutWithTTL(key, []byte("42"), left)
	}))
	left, err := db.TTL(key)
	fmt.Println(left <= time.Minute, err)
	// Output: true <nil>
}

func ExampleStore_TTL() {
	db, done := openTemp(nil)
	defer done()
	check(db.Put([]byte("session"), []byte("ada")))

	left, err := db.TTL([]byte("session"))
	fmt.Println(left == bitcask.NoTTL, err)
	// Output: true <nil>
}

func ExampleTx_Ascend() {
	db, done := openDiary()
	defer done()

	check(db.View(func(tx *bitcask.Tx) error {
		for key, value := range tx.Ascend([]byte("day:2027-01-02"), []byte("day:2027-02")) {
			fmt.Printf("%s=%s\n", key, value)
		}
		return nil
	}))
	// Output:
	// day:2027-01-04=rain
	// day:2027-01-09=snow
}

// The keys with the prefix "day:" lie below "day;", because a semicolon follows the colon.
func ExampleTx_Descend() {
	db, done := openDiary()
	defer done()

	check(db.View(func(tx *bitcask.Tx) error {
		shown := 0
		for key, value := range tx.Descend([]byte("day:"), []byte("day;")) {
			fmt.Printf("%s=%s\n", key, value)
			shown++
			if shown == 2 {
				break
			}
		}
		return nil
	}))
	// Output:
	// day:2027-02-01=sun
	// day:2027-01-09=snow
}

// The cursor finds the last entry before a day, and the transaction deletes it.
func ExampleTx_Cursor() {
	db, done := openDiary()
	defer done()

	check(db.Update(func(tx *bitcask.Tx) error {
		c := tx.Cursor()
		c.Seek([]byte("day:2027-01-06"))
		if !c.Prev() {
			return bitcask.ErrNotFound
		}
		value, err := c.Value()
		if err != nil {
			return err
		}
		fmt.Printf("%s=%s\n", c.Key(), value)
		return tx.Delete(c.Key())
	}))
	fmt.Println(db.Len(), "keys")
	// Output:
	// day:2027-01-04=rain
	// 3 keys
}

func openDiary() (db *bitcask.Store, done func()) {
	db, done = openTemp(nil)
	for day, weather := range map[string]string{"01-01": "fog", "01-04": "rain", "01-09": "snow", "02-01": "sun"} {
		check(db.Put([]byte("day:2027-"+day), []byte(weather)))
	}
	return db, done
}

func ExampleBatch_Reset() {
	db, done := openTemp(nil)
	defer done()

	var batch bitcask.Batch
	for _, key := range []string{"first", "second"} {
		batch.Reset(0, 0) // empties the batch, and keeps its memory
		check(batch.Put([]byte(key), []byte("x"), 0))
		check(db.Write(&batch))
	}

	check(db.Range(nil, printPair))
	// Output:
	// first=x
	// second=x
}

func ExampleStore_Scan() {
	db, done := openTemp(nil)
	defer done()
	for _, key := range []string{"user:2", "group:1", "user:1"} {
		check(db.Put([]byte(key), []byte("x")))
	}

	check(db.Scan([]byte("user:"), func(key, value []byte) error {
		fmt.Printf("%s=%s\n", key, value)
		return nil
	}))
	// Unordered output:
	// user:1=x
	// user:2=x
}

func ExampleStore_Range() {
	db, done := openTemp(nil)
	defer done()
	for _, key := range []string{"user:2", "group:1", "user:1"} {
		check(db.Put([]byte(key), []byte("x")))
	}

	check(db.Range([]byte("user:"), func(key, value []byte) error {
		fmt.Printf("%s=%s\n", key, value)
		return nil
	}))
	// Output:
	// user:1=x
	// user:2=x
}

func ExampleStore_Sync() {
	db, done := openTemp(&bitcask.Options{Durability: bitcask.Never})
	defer done()

	for n := range 1000 {
		check(db.Put(fmt.Append(nil, "reading:", n), []byte("21.5")))
	}
	check(db.Sync()) // from here on, all of them survive a power failure
	fmt.Println(db.Len(), "keys,", db.Stats().Syncs.Count, "sync")
	// Output: 1000 keys, 1 sync
}

func ExampleStore_Merge() {
	db, done := openTemp(nil)
	defer done()
	for range 10 {
		check(db.Put([]byte("report"), make([]byte, 10_000)))
	}

	fmt.Println(db.Stats().DiskBytes/1000, "KB")
	ctx := context.Background()
	check(db.Merge(ctx))
	fmt.Println(db.Stats().DiskBytes/1000, "KB")
	// Output:
	// 101 KB
	// 10 KB
}

func ExampleStore_Backup() {
	db, done := openTemp(nil)
	defer done()
	dir, remove := tempDir()
	defer remove()
	check(db.Put([]byte("user:1"), []byte("ada")))

	ctx, backup, restored := context.Background(), filepath.Join(dir, "backup"), filepath.Join(dir, "restored")
	_, err := db.Backup(ctx, backup)
	check(err)
	_, err = bitcask.Restore(ctx, backup, restored, nil)
	check(err)

	again, err := bitcask.Open(restored, nil)
	check(err)
	check(again.Scan(nil, printPair))
	check(again.Close())
	// Output: user:1=ada
}

func ExampleStore_Close() {
	dir, remove := tempDir()
	defer remove()
	db, err := bitcask.Open(dir, &bitcask.Options{Durability: bitcask.Never})
	check(err)
	check(db.Put([]byte("user:1"), []byte("ada")))

	check(db.Close()) // it syncs, so its error matters
	_, err = db.Get([]byte("user:1"))
	fmt.Println(err)
	// Output: bitcask: closed
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func printPair(key, value []byte) error {
	_, err := fmt.Printf("%s=%s\n", key, value)
	return err
}

func tempDir() (dir string, remove func()) {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	return dir, func() { check(os.RemoveAll(dir)) }
}

// openTemp opens an empty store. The function done closes and removes it.
func openTemp(options *bitcask.Options) (db *bitcask.Store, done func()) {
	dir, remove := tempDir()
	db, err := bitcask.Open(dir, options)
	check(err)
	return db, func() {
		check(db.Close())
		remove()
	}
}
