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

// timeouts says after how long the libraries give up a command.
var timeouts = []time.Duration{
	5 * time.Second,  // Sidekiq's pops, and Celery
	15 * time.Second, // RQ's workers
	3 * time.Second,  // Sidekiq's other commands
	8 * time.Second,  // RQ's producers
}

// settings returns the code that connects a library.
func (r route) settings(l library) (string, error) {
	code, err := r.listing(l)
	if err != nil {
		return "", err
	}
	if l.name == "Celery" {
		chords, err := os.ReadFile("../deploy/clients/celery_chords.py")
		if err != nil {
			return "", err
		}
		code += string(chords)
	}
	return strings.ReplaceAll(code, "10.0.0.10", proxyHost.IP()), nil
}

// listing returns a library's settings as the manual prints them.
func (r route) listing(l library) (string, error) {
	page := "queues.md"
	if r == viaHAProxy {
		page = "load-balancer.md"
	}
	return printed(page, "(?s)\n###? "+l.name+" .*?```\\w+\n(.*?)```")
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
		users = append(users, strings.Replace(user, "$(cat jobs.password)", checklist.Password, 1))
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
