package locked

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// sameSignalTime is how long after the first signal another one counts as the same request.
const sameSignalTime = 500 * time.Millisecond

// ignoredSignals are those that the caller of this program ignores, as nohup does, or a shell for a
// job in the background. The holder and the guard ignore them too, so the work inherits that.
type ignoredSignals []os.Signal

type ignoredKey struct{}

// NoteIgnoredSignals must be called before the program catches any signal. The commands of this
// package need the returned context.
func NoteIgnoredSignals(ctx context.Context) context.Context {
	return context.WithValue(ctx, ignoredKey{}, ignoredSignals(native.IgnoredSignals()))
}

// ignoreAgain undoes what the program has caught since NoteIgnoredSignals.
func ignoreAgain(ctx context.Context) ignoredSignals {
	ignored, _ := ctx.Value(ignoredKey{}).(ignoredSignals)
	for _, sig := range ignored {
		signal.Ignore(sig)
	}
	return ignored
}

// leaveOut returns those of some signals that are not ignored.
func (ignored ignoredSignals) leaveOut(signals ...os.Signal) []os.Signal {
	return slices.DeleteFunc(signals, func(sig os.Signal) bool { return slices.Contains(ignored, sig) })
}

// notifyStop returns a context that ends when a signal asks the work to end.
//
// A signal that arrives twice must not end this process, which would kill the work. For example,
// timeout(1) signals its child, and then its whole group.
func notifyStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ignored := ignoreAgain(ctx)
	stop, cancel := signal.NotifyContext(ctx, ignored.leaveOut(syscall.SIGQUIT, syscall.SIGHUP)...)
	dropped := make(chan os.Signal, 1)
	signal.Notify(dropped, ignored.leaveOut(os.Interrupt, syscall.SIGTERM)...)
	context.AfterFunc(stop, func() {
		time.AfterFunc(sameSignalTime, func() { signal.Stop(dropped) })
	})
	return stop, cancel
}
