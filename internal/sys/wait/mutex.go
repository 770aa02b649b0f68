package wait

import "sync"

// Mutex is for a lock that is held across timers, reads from a disk or calls to other nodes. Unlike
// with sync.Mutex, the clock of a testing/synctest bubble goes on while a goroutine waits for it.
// Goroutines get it in the order of their arrival. The zero value is unlocked.
type Mutex struct {
	mu     sync.Mutex
	passed sync.Cond // a channel would cost each write an allocation
	users  int       // the holder, and those who wait
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users++
	if m.users == 1 {
		return
	}
	if m.passed.L == nil {
		m.passed.L = &m.mu
	}
	m.passed.Wait() // each signal passes the mutex to one waiter
}

// TryLock takes the mutex if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.users > 0 {
		return false
	}
	m.users = 1
	return true
}

// Unlock frees the mutex, which must be locked.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users--
	if m.users > 0 {
		m.passed.Signal()
	}
}
