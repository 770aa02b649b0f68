package main

import (
	"encoding/binary"
	"errors"
	"os"
	"syscall"
	"time"
)

// floors are the rates of what a store must do at least, without any store.
type floors struct {
	Append float64 `json:"append"` // write calls of one key and value each
	Synced float64 `json:"synced"` // keys and values, with one write and one fdatasync for every syncWriters of them
	// Read and Read2 are copies of random values from one array into a buffer, by one goroutine and
	// by two.
	Read  float64 `json:"read"`
	Read2 float64 `json:"read2"`
}

const pairBytes = 16 + valueBytes

func measureFloors(name string, keys int, length time.Duration) (f floors, err error) {
	if f.Append, err = appends(name, 1, false, length); err != nil {
		return f, err
	}
	if f.Synced, err = appends(name, syncWriters, true, length); err != nil {
		return f, err
	}
	values := array(make([]byte, keys*valueBytes))
	for rest := values; len(rest) > 0; {
		rest = rest[copy(rest, random):]
	}
	f.Read, _, err = reads(values, keys, 1, length, true)
	if err == nil {
		f.Read2, _, err = reads(values, keys, 2, length, true)
	}
	return f, err
}

// appends returns how many keys and values a second are appended to a plain file.
func appends(name string, perWrite int, synced bool, length time.Duration) (_ float64, err error) {
	file, err := os.Create(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(name)) }()
	pairs, began := 0, time.Now()
	for ; pairs == 0 || pairs%256 != 0 || time.Since(began) < length; pairs += perWrite {
		if _, err := file.Write(random[:perWrite*pairBytes]); err != nil {
			return 0, err
		}
		if !synced {
			continue
		}
		if err := syscall.Fdatasync(int(file.Fd())); err != nil {
			return 0, err
		}
	}
	return rate(pairs, began), nil
}

// array has the values one after the other. It needs no index, because each key ends with its
// number (keyOf).
type array []byte

func (a array) get(key, buf []byte) ([]byte, error) {
	at := binary.BigEndian.Uint64(key[8:]) * valueBytes
	return append(buf, a[at:at+valueBytes]...), nil
}
