package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

const (
	// settingsVariable makes this program an application. Its value is settings, as JSON.
	settingsVariable = "BENCH_LOCKS_APPLICATION"

	ttl = 10 * time.Second
	// A lock whose name has busyWord is held for busyHold at a time. Any other is never released.
	busyWord   = "busy"
	busyHold   = time.Second
	retryPause = 100 * time.Millisecond
)

// settings tell the applications of one machine what to do. application.py reads them too.
type settings struct {
	// Locks has the names of the locks of each library.
	Locks                 map[string][]string
	Resp, Sentinels, Etcd []string
	CA, User, Password    string

	tls *tls.Config
}

// runApplication contends for each lock with a client of its own. It returns only with an error.
func runApplication(text string) error {
	s := &settings{tls: &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}}
	if err := json.Unmarshal([]byte(text), s); err != nil {
		return err
	}
	authority, err := os.ReadFile(s.CA)
	if err != nil {
		return err
	}
	s.tls.RootCAs.AppendCertsFromPEM(authority)
	for _, l := range libraries {
		if l.open == nil {
			continue
		}
		for _, name := range s.Locks[l.name] {
			acquire, err := l.open(s, name)
			if err != nil {
				return err
			}
			go contend(name, acquire)
		}
	}
	select {}
}

// contend takes a lock again and again, and prints an event when its work begins or ends.
func contend(name string, acquire acquirer) {
	say := func(what any) { fmt.Println(time.Now().UnixNano(), name, what) }
	time.Sleep(rand.N(ttl / 3)) // so that a fault meets each phase of the renewals
	say(began)
	for ; ; time.Sleep(retryPause) {
		h, err := acquire(context.Background())
		if err != nil {
			say(fmt.Errorf("acquire: %w", err))
			continue
		}
		say(got)
		var done <-chan time.Time
		if strings.Contains(name, busyWord) {
			done = time.After(busyHold)
		}
		select {
		case <-done:
			say(finished)
		case <-h.lost:
			say(lost)
		}
		if err := h.release(); err != nil {
			say(fmt.Errorf("release: %w", err))
		}
	}
}
