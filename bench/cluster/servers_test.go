package main

import (
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestLoadedKeysAreChecked runs the part of the benchmark that needs no raftcask: start Redis,
// load, check, measure, stop.
func TestLoadedKeysAreChecked(t *testing.T) {
	for _, tool := range []string{"redis-server"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatalf("%v: .ci/deps installs it", err)
		}
	}
	ctx := t.Context()
	redis, err := startRedis(ctx, t.TempDir(), freePort(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := redis.stop(); err != nil {
			t.Error(err)
		}
	}()

	if err := verify(ctx, redis.addr); err == nil || !strings.Contains(err.Error(), "DBSIZE") {
		t.Fatalf("verify of an empty server: %v", err)
	}
	if err := load(ctx, redis.addr); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"set", "get", "mix", "eval", transaction} {
		s, err := measureOnce(ctx, connectRedis, redis, redis.addr, workload{command: command, clients: 4, pipeline: 2, readPercent: 50}, 50*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		if s.opsPerSecond <= 0 || s.p50Ms <= 0 || s.p99Ms < s.p50Ms || s.leaderMicros <= 0 {
			t.Errorf("%s measured %+v", command, s)
		}
	}
	if err := verify(ctx, redis.addr); err != nil {
		t.Errorf("the load generator writes other keys or values than were loaded: %v", err)
	}

	c, err := dial(ctx, redis.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if err := expect("OK")(c.do("SET", key(97), "short")); err != nil {
		t.Fatal(err)
	}
	if err := verify(ctx, redis.addr); err == nil || !strings.Contains(err.Error(), key(97)) {
		t.Errorf("verify did not see a short value: %v", err)
	}
}

func TestRestartedServerIsNotReadyByItsEarlierOutput(t *testing.T) {
	dir := t.TempDir()
	for _, word := range []string{"ready", "starting"} {
		s, err := start(dir, exec.Command("echo", word))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Wait(time.Minute); err != nil || s.Output() != word+"\n" {
			t.Errorf("it has said %q, and its output is %q: %v", word, s.Output(), err)
		}
	}
}

func TestServerThatHasThePortAlreadyIsLeftAlone(t *testing.T) {
	ctx, other := t.Context(), testRedis(t)
	_, text, _ := net.SplitHostPort(other.addr)
	port, _ := strconv.Atoi(text)
	_, ofRedis := startRedis(ctx, t.TempDir(), port)
	_, ofRaftcask := startRaftcask(ctx, "raftcask", t.TempDir(), port)
	_, ofEtcd := startEtcd(ctx, "etcd", t.TempDir(), port)
	for _, err := range []error{ofRedis, ofRaftcask, ofEtcd} {
		if err == nil || !strings.Contains(err.Error(), "choose other ports") {
			t.Errorf("a start on a port that is taken: %v", err)
		}
	}
	if pid := other.PID(); !answersAt(ctx, other.addr, pid) || answersAt(ctx, other.addr, pid/10) {
		t.Error("the server is not recognized by its process id")
	}
}

func freePort(t *testing.T) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }() // nothing was accepted
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
