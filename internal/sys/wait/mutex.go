package wait

import "sync"

// Mutex is for a lock that is held across timers or calls to other nodes. Unlike with sync.Mutex,
// the clock of a testing/synctest bubble goes on while a goroutine waits for it. The zero value is
// unlocked.
type Mutex struct {
	once  sync.Once
	place chan struct{} // full while it is locked
}

func (m *Mutex) channel() chan struct{} {
	m.once.Do(func() { m.place = make(chan struct{}, 1) })
	return m.place
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() { m.channel() <- struct{}{} }

// TryLock takes the mutex if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	select {
	case m.channel() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock frees the mutex, which must be locked.
func (m *Mutex) Unlock() { <-m.channel() }
