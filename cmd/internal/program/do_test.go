package program

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// oneNode starts a cluster of one node, and returns a function that runs a command line against it.
func oneNode(t *testing.T) func(stdin string, args ...string) string {
	_, ports := startDev(t, 1)
	return func(stdin string, args ...string) string {
		code, stdout, stderr := raftcask(t, stdin, append([]string{args[0], "--addr", loopback(ports[0])}, args[1:]...)...)
		return fmt.Sprintf("%d %s%s", code, stdout, stderr)
	}
}

func TestOneProgramSendsAndShowsEverything(t *testing.T) {
	t.Parallel()
	run := oneNode(t)
	for _, step := range []struct{ stdin, line, want string }{
		{"", "do INCRBY n -5", "0 -5\n"},
		{"", "do RPUSH mail a b --db 2", "0 2\n"},
		{"", "do --db=2 LRANGE mail 0 -1", "0 a\nb\n"},
		{"", "do --db 2 --output json LRANGE mail 0 -1", "0 [\"a\",\"b\"]\n"},
		{"", "do -- SET dashes --db", "0 OK\n"},
		{"", "do DEL n --adr elsewhere", "2 raftcask: do: unknown flag: --adr: did you mean --addr? If it is data, put -- before it\n"},
		{"", "do LPUSH n x", "1 raftcask: WRONGTYPE Operation against a key holding the wrong kind of value\n"},
		{"\ufeffSELECT 2\r\n\r\n# it's a comment\nHSET h f \"a\\tb\"\nZADD z 1.5 m -inf low\nSADD s m\nXADD x 1-1 f v\nSET empty ''\n", "do", "0 OK\n1\n2\n1\n1-1\nOK\n"},
		{"INCR dashes\nDEL n\n", "do", "1 raftcask: line 1: ERR value is not an integer or out of range; no later line was sent\n"},
		{"MULTI\nDEL n\n", "do", "1 OK\nQUEUED\nraftcask: the input ends without EXEC, so its last transaction was not applied\n"},
		{"", "get n --output json", `0 {"key":"n","revision":`},
		{"", "get mail", "1 raftcask: \"mail\": not found in database 0; these have keys too: --db 2\n"},
		{"", "get mail --db 2", "0 a\nb\n"},
		{"", "get h --db 2", "0 f\t\"a\\tb\"\n"},
		{"", "get z --db 2", "0 low\t-inf\nm\t1.5\n"},
		{"", "get s --db 2", "0 m\n"},
		{"", "get x --db 2 --output json", `0 {"fields":[{"field":"f","value":"v"}],"id":"1-1","key":"x","type":"stream"}` + "\n"},
		{"", "list --values --db 2", "0 empty\t\nh\t(hash of 1)\nmail\t(list of 2)\ns\t(set of 1)\nx\t(stream of 1)\nz\t(zset of 2)\n"},
		{"", "list ma* --db 2", "0 raftcask: no key begins with \"ma*\": that is a prefix, not a pattern"},
		{"", "set day v --ttl 1d --db 3", "0 OK\n"},
		{"", "do --db 3 EXPIRE day 86000 GT", "0 0\n"},
		{"", "watch --db 3 --existing --count 1", "0 reset\nset\tday\tv\n"},
		{"", "del --db 3 --prefix da", "0 1\n"},
		{"", "lock --db 3 job --wait 0 -- true", "0 "},
		{"", "set job other\x1b[2J", "0 OK\n"},
		{"", "lock job --wait 0 -- true", "1 raftcask: the lock \"job\" is taken by \"other\\x1b[2J\", so the command did not run\n"},
		{"", "set n -5", "2 raftcask: set: unknown shorthand flag: -5: put -- before"},
		{"", "set options -- -Xmx2g", "0 OK\n"},
		{"", "get options", "0 -Xmx2g"},
	} {
		got := run(step.stdin, strings.Fields(step.line)...)
		if got != step.want && (strings.HasSuffix(step.want, "\n") || !strings.HasPrefix(got, step.want)) {
			t.Errorf("%s: got %q, want %q", step.line, got, step.want)
		}
	}

	var fill strings.Builder
	for i := range 2500 {
		if i%100 == 0 {
			fill.WriteString("MULTI\n")
		}
		fmt.Fprintf(&fill, "RPUSH list %d\nHSET hash %[1]d v\nSADD set %[1]d\nZADD zset 1 %[1]d\nXADD stream * n %[1]d\n", i)
		if i%100 == 99 {
			fill.WriteString("EXEC\n")
		}
	}
	if got := run(fill.String(), "do"); got[0] != '0' {
		t.Fatal(got[max(len(got)-200, 0):])
	}
	for _, kind := range []string{"list", "hash", "set", "zset", "stream"} {
		lines, different := strings.Split(strings.TrimSpace(run("", "get", kind)[2:]), "\n"), map[string]bool{}
		for _, line := range lines {
			different[line] = true
		}
		if len(lines) != 2500 || len(different) != 2500 {
			t.Errorf("a %s of 2500 members has %d lines, %d of them different; the last is %q", kind, len(lines), len(different), lines[len(lines)-1])
		}
	}
}

func TestDoGoesOnAfterTheLeaderDies(t *testing.T) {
	t.Parallel()
	dev, ports := startDev(t, 3)
	leader := int(clusterStatus(t, ports[0]).Leader[1] - '1')
	if err := syscall.Kill(dev.pids(t)[leader], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	addrs := loopback(ports[leader]) + "," + loopback(ports[(leader+1)%3])
	if got := mustRun(t, "do", "--addr", addrs, "--timeout", "1m", "EXISTS", "k"); strings.TrimSpace(got) != "0" {
		t.Errorf("got %q", got)
	}
}

func TestSuggestionsRemoveNothing(t *testing.T) {
	for line, want := range map[string]string{
		"lease grant 10": `"raftcask do LEASE …"`, "put k v": `"raftcask set"`, "ls": `"raftcask list"`, "keys": `"raftcask list"`,
		"snapshot": `"raftcask backup"`, "flushall": `"raftcask do --help"`, "dell k": `see "raftcask --help"`,
		"leave": `see "raftcask --help"`, "cluster remov n1": `see "raftcask cluster --help"`,
		"del k --prefx": `see "raftcask del --help"`, "recover dir --yess": `see "raftcask recover --help"`,
	} {
		if code, _, stderr := raftcask(t, "", strings.Fields(line)...); code != 2 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d and %q, want %s", line, code, stderr, want)
		}
	}
}
