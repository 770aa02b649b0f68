package main

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
)

const (
	// sdk is the name of the system that is raftcask with its own client.
	sdk = "sdk"
	// sdkFactor is the target: the SDK's median gap, as a multiple of that of plain clients.
	sdkFactor = 1.2
	lockTTL   = 3 * time.Second
	lockCount = 8
)

func connectSDK(addrs []string) (writer, error) {
	db, err := client.New(client.Options{Addrs: addrs})
	if err != nil {
		return writer{}, err
	}
	return writer{func(ctx context.Context, key, value string) error { return db.Set(ctx, key, []byte(value)) }, db.Close}, nil
}

// holders have one lock and one client each.
type holders struct {
	clients []*client.Client
	locks   []*lock.Lock
}

// take spreads the locks over the time between two renewals, so that a fault meets each phase. The
// caller must call close, also after an error.
func (h *holders) take(ctx context.Context, addrs []string) error {
	for range lockCount {
		db, err := client.New(client.Options{Addrs: addrs})
		if err != nil {
			return err
		}
		h.clients = append(h.clients, db)
		l, err := lock.Acquire(ctx, db, rand.Text(), lockTTL)
		if err != nil {
			return err
		}
		h.locks = append(h.locks, l)
		if err := sleep(ctx, lockTTL/3/lockCount); err != nil {
			return err
		}
	}
	return nil
}

// close returns how many locks were lost.
func (h *holders) close() (lost int, err error) {
	for _, l := range h.locks {
		if l.Context().Err() != nil || l.Release() != nil {
			lost++
		}
	}
	for _, db := range h.clients {
		err = errors.Join(err, db.Close())
	}
	return lost, err
}
