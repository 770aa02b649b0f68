package server

import (
	"bytes"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// pipelined has what stands for a command in its pipeline, where arguments that are all 1 would be
// refused too early, or would miss the way that costs a round trip. # is the number of the copy.
var pipelined = map[string]string{
	"exec":            "MULTI; SET a# 1; GET a#; EXEC",
	"multi":           "MULTI; DISCARD",
	"watch":           "WATCH a#; GET a#",
	"subscribe":       "SUBSCRIBE a#; PING",
	"unsubscribe":     "SUBSCRIBE a#; UNSUBSCRIBE a#",
	"punsubscribe":    "PSUBSCRIBE a#; PUNSUBSCRIBE a#",
	"sunsubscribe":    "SSUBSCRIBE a#; SUNSUBSCRIBE a#",
	"client|tracking": "CLIENT TRACKING ON BCAST PREFIX a#:",
	"config|set":      "CONFIG SET maxmemory-clients 10#mb", // one that the cluster stores waits, as ACL SETUSER does
	"config|get":      "CONFIG GET *",
	"delprefix":       "DELPREFIX a#",
	"eval":            `EVAL "return redis.call('incr', KEYS[1])" 1 n`,
	"script|load":     `SCRIPT LOAD "return #"`,
	"raftcask|read":   "RAFTCASK READ 1000 GET a",
	"sentinel|master": "SENTINEL MASTER mymaster",
	"xread":           "XREAD STREAMS s 0",
	"xreadgroup":      "XREADGROUP GROUP g c STREAMS s >",
}

// awaited are the commands that wait until other nodes have changed their members, level, users or
// connections, or have confirmed a backup. The next command may depend on that.
var awaited = strings.Fields(`acl|setuser acl|deluser etcd|auth client|unblock raftcask|remove raftcask|replace raftcask|leave
	raftcask|finalize raftcask|transfer raftcask|prefer raftcask|rotate-secret raftcask|backup raftcask|backup-follow`)

// waitsOnPurpose is false for a blocking command whose line in pipelined does not block.
func waitsOnPurpose(spec *command.Spec) bool {
	return slices.Contains(awaited, spec.Name) || slices.Contains(spec.Flags, "blocking") && pipelined[spec.Name] == ""
}

func TestPipelineCostsItsRoundTripsOnce(t *testing.T) {
	t.Parallel()
	const roundTrip, few, many = 20 * time.Millisecond, 2, 22
	withRack(t, 3, nil, func(r *rack) {
		r.moveApart(roundTrip)
		time.Sleep(5 * time.Second)
		follower := r.roles()[1]
		for _, top := range command.All() {
			for _, spec := range append([]*command.Spec{top}, top.Subs...) {
				if waitsOnPurpose(spec) {
					continue
				}
				line := pipelined[spec.Name]
				if words := strings.Split(spec.Name, "|"); line == "" {
					line = strings.Join(words, " ") + strings.Repeat(" 1", max(spec.Arity, -spec.Arity)-len(words))
				}
				short, long := follower.timePipeline(line, 0, few), follower.timePipeline(line, few, many)
				if long > short+(many-few)/4*roundTrip {
					r.t.Errorf("%s: %d take %d round trips, and %d take %d", line, few, short/roundTrip, many, long/roundTrip)
				}
			}
		}
	})
}

// timePipeline sends n copies of a line at once, and waits for all replies.
func (m *rackMachine) timePipeline(line string, first, n int) time.Duration {
	conn, err := m.rack.client.Dial(m.rack.t.Context(), m.ip.String()+":7379")
	if err != nil {
		m.rack.t.Fatal(err)
	}
	defer conn.Close()
	var text bytes.Buffer
	for i := range n {
		text.WriteString(strings.NewReplacer("#", strconv.Itoa(first+i), "; ", "\r\n").Replace(line) + "\r\n")
	}
	text.WriteString("QUIT\r\n")
	began := time.Now()
	_ = conn.SetDeadline(began.Add(time.Minute))
	if _, err := text.WriteTo(conn); err != nil {
		m.rack.t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, conn); err != nil {
		m.rack.t.Fatalf("%s: %v", line, err)
	}
	return time.Since(began)
}

// Commands share only the answers that were asked for after their pipeline's last write.
func TestPipelineSeesItsOwnChanges(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.moveApart(20 * time.Millisecond)
		roles := h.roles()
		say := h.subscriber(roles[1])
		if heard := say("INFO keyspace\r\nSET a 1\r\nINFO keyspace\r\nECHO end", "end\r\n"); !strings.Contains(heard, "keys=2") {
			h.t.Errorf("INFO misses the write before it: %q", heard)
		}
		roles[0].do("SET b 1")
		if heard := say("INFO keyspace\r\nECHO end", "end\r\n"); !strings.Contains(heard, "keys=3") {
			h.t.Errorf("INFO misses another client's write: %q", heard)
		}
		say("WATCH a\r\nGET a\r\nWATCH b\r\nSET b 2\r\nMULTI\r\nSET a 2\r\nEXEC", "*-1\r\n")
		say("SET b 3\r\nWATCH a\r\nWATCH b\r\nMULTI\r\nSET a 2\r\nEXEC", "*1\r\n+OK\r\n")
		if heard := say("HELLO 3\r\nSUBSCRIBE news\r\nPUBLISH news own\r\nUNSUBSCRIBE news", "news\r\n:0\r\n"); !strings.Contains(heard, "own") {
			h.t.Errorf("the subscriber misses its own message: %q", heard)
		}
	})
}
