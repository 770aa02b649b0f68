// Package rig is how tests and benchmarks start servers, wait for a condition, and read replies in
// RESP. No product package imports it.
//
//	node, err := rig.StartLogged(exec.Command(bin, "serve"), logPath)
//	err = node.Await(ctx, time.Minute, func() error { return ping(addr) })
//	err = node.Stop(30 * time.Second)
package rig

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// TestTimeout is how long a test waits for what takes a moment on a quiet machine.
const TestTimeout = time.Minute

// Until calls ok again and again until it returns nil. After the limit, or when ctx ends, it
// returns the last error. The pauses grow with the time that has passed, from 1 to 50 ms.
func Until(ctx context.Context, limit time.Duration, ok func() error) error {
	for began := time.Now(); ; time.Sleep(min(max(time.Since(began)/8, time.Millisecond), 50*time.Millisecond)) {
		switch err := ok(); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case time.Since(began) > limit:
			return fmt.Errorf("not within %v: %w", limit, err)
		}
	}
}

// Eventually fails the test unless ok returns nil within TestTimeout.
func Eventually(t testing.TB, ok func() error) {
	t.Helper()
	if err := Until(context.Background(), TestTimeout, ok); err != nil {
		t.Fatalf("%v", err)
	}
}

// Holds fails the test unless the condition becomes true within TestTimeout.
func Holds(t testing.TB, what string, condition func() bool) {
	t.Helper()
	Eventually(t, func() error {
		if !condition() {
			return fmt.Errorf("did not happen: %s", what)
		}
		return nil
	})
}
