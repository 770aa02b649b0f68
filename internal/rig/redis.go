package rig

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// StartRedis runs a real redis-server without persistence until the test ends, and returns its
// address.
func StartRedis(t testing.TB, flags ...string) string {
	t.Helper()
	addr := FreeAddr(t)
	StartRedisAt(t, addr, "", flags...)
	return addr
}

// StartRedisAt is StartRedis at a given address. config has further lines of the configuration
// file, which a Sentinel needs.
func StartRedisAt(t testing.TB, addr, config string, flags ...string) *Process {
	t.Helper()
	return startServer(t, []string{"redis-server"}, addr, config, flags)
}

// StartOfDebian13 is StartRedis for Debian 13's "redis-server" or "valkey-server". It needs root.
func StartOfDebian13(t testing.TB, program string, flags ...string) string {
	t.Helper()
	addr := FreeAddr(t)
	startServer(t, Debian13(program), addr, "", flags)
	return addr
}

func startServer(t testing.TB, program []string, addr, config string, flags []string) *Process {
	t.Helper()
	if testing.Short() {
		t.Skip("needs redis-server")
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "redis.conf")
	host, port, err := net.SplitHostPort(addr)
	config = strings.Join([]string{"bind " + host, "port " + port, `save ""`, config}, "\n")
	if err := errors.Join(err, os.WriteFile(file, []byte(config), 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program[0], slices.Concat(program[1:], []string{file}, flags)...)
	cmd.Dir = dir
	server, err := StartLogged(cmd, filepath.Join(dir, "log"))
	if err != nil {
		t.Fatalf("%v (make deps installs it)", err)
	}
	t.Cleanup(func() { _ = server.Kill() }) // the test may have ended it
	if err := server.awaitListener(t.Context(), addr); err != nil {
		t.Fatal(err)
	}
	return server
}
