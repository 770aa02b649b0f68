package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// route is how the libraries reach a store. This file takes its set-up from the manual.
type route struct{ name, title string }

var (
	viaSentinels = route{"sentinels", "Sentinels"}
	viaHAProxy   = route{"haproxy", "HAProxy"}
)

// timeouts returns after how long the libraries give up a command.
func (r route) timeouts() []time.Duration {
	if r == viaHAProxy {
		// The health check ends the connections to a frozen node after 5 to 6 s, so a longer timeout
		// would never expire. The manual names none for a proxy; this one is set in testdata.
		return []time.Duration{4 * time.Second}
	}
	return []time.Duration{
		7 * time.Second, // Sidekiq's pops
		5 * time.Second, // Sidekiq's other commands, and Celery
		8 * time.Second, // RQ
	}
}

// settings returns the code that connects a library.
func (r route) settings(l library) (string, error) {
	if r == viaHAProxy {
		code, err := os.ReadFile("queues/testdata/" + l.proxySettings)
		return string(code), err
	}
	return printed("queues.md", "(?s)\n### "+l.name+" .*?```\\w+\n(.*?)```")
}

// proxyConfig returns the manual's configuration of HAProxy, for nodes with TLS.
func proxyConfig() (string, error) {
	config, err := printed("clients.md", "(?s)```haproxy\n(.*?)```")
	return strings.NewReplacer("10.0.0.10", proxyHost.IP(), "default-server", "default-server check-ssl verify none").Replace(config), err
}

// printedUsers returns the manual's arguments of ACL SETUSER for each library.
func printedUsers() (users []string, err error) {
	for _, l := range libraries {
		user, err := printed("queues.md", "\nACL SETUSER ("+l.user()+" .*)")
		if err != nil {
			return nil, err
		}
		users = append(users, strings.Replace(user, "PASSWORD", checklist.Password, 1))
	}
	return users, nil
}

// printed returns the text of a page of the manual that matches the group in a pattern.
func printed(page, pattern string) (string, error) {
	text, err := os.ReadFile("../docs/" + page)
	if err != nil {
		return "", err
	}
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		return "", fmt.Errorf("nothing in docs/%s matches %q", page, pattern)
	}
	return string(match[1]), nil
}
