package executor

// This file knows who waits for the long command, so that operators can see it.

import (
	"container/list"
	"encoding/binary"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/command"
)

const (
	// maxWaiters limits the waiters that a node names. It counts all.
	maxWaiters = 16
	// maxShownKeyBytes is where keys are cut off.
	maxShownKeyBytes = 128
)

// Waiter is a client whose command waits for the long command.
type Waiter struct {
	Client string // Client is the client's address, or empty if that is not known.
	Name   string
	Key    string // Key is the first key that the command names, if it names any.
}

func newWaiter(client string, call command.Call) Waiter {
	w := Waiter{Client: client, Name: strings.ToUpper(call.Spec.Name)}
	if keys := shownKeys(call, 1); len(keys) > 0 {
		w.Key = keys[0]
	}
	return w
}

// shownKeys returns the first n keys that a command or a transaction names.
func shownKeys(call command.Call, n int) (keys []string) {
	for _, call := range append(call.Queued(), call) {
		for i := range call.Spec.KeysOf(call.Args) {
			key := call.Args[i]
			keys = append(keys, string(key[:min(len(key), maxShownKeyBytes)]))
			if len(keys) == n {
				return keys
			}
		}
	}
	return keys
}

// waiters is a list in the order of arrival. The zero value is empty.
type waiters struct {
	mu     sync.Mutex
	groups list.List // Each element is a []Waiter.
}

// add lists waiters until remove is called.
func (w *waiters) add(group ...Waiter) (remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.groups.PushBack(group)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.groups.Remove(e)
	}
}

// first returns up to maxWaiters.
func (w *waiters) first() (some []Waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for e := w.groups.Front(); e != nil && len(some) < maxWaiters; e = e.Next() {
		group, _ := e.Value.([]Waiter)
		some = append(some, group...)
	}
	return some[:min(len(some), maxWaiters)]
}

func appendWaiters(dst []byte, some []Waiter) []byte {
	for _, w := range some {
		for _, text := range []string{w.Client, w.Name, w.Key} {
			dst = append(binary.AppendUvarint(dst, uint64(len(text))), text...)
		}
	}
	return dst
}

// waiters reads the rest of a message, which appendWaiters has written.
func (f *fields) waiters() (some []Waiter) {
	text := func() string {
		n := f.length()
		text := string(f.rest[:n])
		f.rest = f.rest[n:]
		return text
	}
	for len(f.rest) > 0 && len(some) < maxWaiters {
		some = append(some, Waiter{Client: text(), Name: text(), Key: text()})
	}
	return some
}
