package flow

import (
	"context"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// mostLoginWait is how long a port waits for the first login of a crowd. A thousand handshakes
	// that share the processors end at about the same time.
	mostLoginWait = 3 * time.Second
	// waitPerLogin is how much longer it waits for each login. So fifty logins a second keep it
	// waiting. A few users among many connections that never log in cannot.
	waitPerLogin = 20 * time.Millisecond
	// loginInterval is the time between two checks whether the port has room.
	loginInterval = 2 * time.Millisecond
)

// Logins tells a crowd of users from connections that never log in. A port has room for only so
// many clients that have not logged in. While these do log in, further ones should wait in the
// kernel's queue. When they don't, a new connection must replace one of them, or they would keep
// the users out. The zero value is ready for use.
type Logins struct {
	mu     sync.Mutex
	waited time.Duration // less what logins have made up for
}

// Note counts a login.
func (l *Logins) Note() { l.add(-waitPerLogin) }

// AwaitRoom is called before a port accepts a connection. pending returns how many clients have not
// logged in, and how many the port has room for. AwaitRoom returns when there is room, when the
// logins are too few to wait for, or when ctx ends.
func (l *Logins) AwaitRoom(ctx context.Context, pending func() (n, limit int)) {
	for {
		n, limit := pending()
		if n <= limit/2 {
			l.add(-mostLoginWait) // the last crowd is gone
		}
		if n < limit || l.add(0) >= mostLoginWait {
			return
		}
		if !wait.For(ctx, loginInterval) {
			return
		}
		l.add(loginInterval) // not the time that has passed: on a busy machine, logins are slow too
	}
}

func (l *Logins) add(d time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waited = max(l.waited+d, 0)
	return l.waited
}
