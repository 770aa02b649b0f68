package accounts

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/command/acl"
)

// TestGuessingIsSlowAndLoggingInIsNot: the slow check of a right password runs only once, and only
// addresses that gave wrong passwords have to wait.
func TestGuessingIsSlowAndLoggingInIsNot(t *testing.T) {
	var l logins
	l.init(prometheus.NewRegistry())
	good, bad := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 2)}
	user := acl.New("secret").Find(acl.Default)
	for range 10_000 { // with the slow check, this would take minutes
		if !l.check(t.Context(), good, user, "secret") {
			t.Fatal("the password is right")
		}
	}
	for range freeFailures {
		if l.check(t.Context(), bad, user, "guess") || l.check(t.Context(), bad, nil, "secret") {
			t.Fatal("a wrong password, or no user")
		}
		l.note(bad, false)
	}
	l.note(bad, true) // a login does not reset the delay: an attacker may have an account too
	if l.delay(good) != 0 || l.delay(bad) != firstDelay {
		t.Errorf("delays: %v, %v", l.delay(good), l.delay(bad))
	}
	if changed, err := acl.New("secret").Set(acl.Default, []string{"resetpass", ">other"}); err != nil || l.check(t.Context(), good, changed.Find(acl.Default), "secret") {
		t.Errorf("an old password is still good, %v", err)
	}
}

// TestGuessesFromOneNetworkDelayNobodyElse: one machine guesses from many IPv6 addresses at the
// same time.
func TestGuessesFromOneNetworkDelayNobodyElse(t *testing.T) {
	const guesses = 60
	var l logins
	l.init(prometheus.NewRegistry())
	user := acl.New("secret").Find(acl.Default)
	var over atomic.Int32
	var guessing sync.WaitGroup
	defer guessing.Wait()
	for i := range guesses {
		guessing.Go(func() {
			ip := net.ParseIP("2001:db8::1")
			ip[15] = byte(i)
			l.check(context.Background(), &net.TCPAddr{IP: ip}, user, "guess")
			over.Add(1)
		})
	}
	for waiting := 0; waiting < guesses/2; time.Sleep(time.Millisecond) {
		l.mu.Lock()
		waiting = len(l.turns)
		l.mu.Unlock()
	}
	before := over.Load()
	if !l.check(t.Context(), &net.TCPAddr{IP: net.ParseIP("2001:db8:1::1")}, user, "secret") {
		t.Error("the password is right")
	}
	if n := over.Load() - before; n > guesses/4 {
		t.Errorf("%d guesses went first", n)
	}
}

// TestLostClientWaitsForNoTurn: an unauthenticated client can guess on thousands of connections per
// second, and close them. Before this was fixed, the node kept the state of each connection until
// it had checked the password, which takes 20 ms.
func TestLostClientWaitsForNoTurn(t *testing.T) {
	var l logins
	l.init(prometheus.NewRegistry())
	from, user := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}, acl.New("secret").Find(acl.Default)
	done := l.take(t.Context(), host(from))
	defer done()
	ctx, lose := context.WithCancel(t.Context())
	answer := make(chan bool, 1)
	go func() { answer <- l.check(ctx, from, user, "secret") }()
	lose()
	select {
	case ok := <-answer:
		if ok {
			t.Error("it was let in before its turn")
		}
	case <-time.After(20 * time.Second):
		t.Error("it waits on")
	}
}
