package world

// The visitors in this file look as if they had left, but still read. One closes its side after its
// commands, as "nc -N" does. The other leaves so many replies unread that its computer answers no
// keep-alive. Each of their commands must get a reply, and the reply must be true.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// reader is one connection, which writes one key.
type reader struct {
	*visitors
	plain
	at     *machine
	key    string
	opened time.Time
	asked  [][]string
	sent   time.Time // the last commands were sent then
}

// newReader returns nil if the node does not answer.
func (v *visitors) newReader(m *machine) *reader {
	r := &reader{
		visitors: v, plain: plain{net: v.net, addr: m.at(respPort)}, at: m,
		key: fmt.Sprint("still-read/", rand.Uint64()), opened: time.Now(),
	}
	if !r.exchange(time.Second, "PING").ok() {
		r.close()
		return nil
	}
	return r
}

func (v *visitors) halfClose(m *machine, wait func()) {
	r := v.newReader(m)
	if r == nil {
		return
	}
	defer r.close()
	wait()
	get, set := []string{"GET", r.key}, []string{"SET", r.key, "written"}
	r.request(pick([][]string{set}, [][]string{set}, [][]string{get, set}, [][]string{set, get, {"PING"}})...)
	for _, layer := range []any{r.conn.Conn, rawtcp.Socket(r.conn.Conn)} {
		if half, ok := layer.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite() // if it fails, so does the read
		}
	}
	r.checkReplies()
}

func (v *visitors) readLate(m *machine, wait func()) {
	r := v.newReader(m)
	if r == nil {
		return
	}
	defer r.close()
	echo := []string{"ECHO", strings.Repeat("e", 100<<10)}
	r.request(slices.Repeat([][]string{echo}, 6)...) // more than simnet's computers acknowledge
	wait()
	r.request([]string{"SET", r.key, "written"})
	time.Sleep(v.plan.leaderWait + time.Second)
	if reply := r.checkReplies(); refusal.CauseOf(reply) == refusal.NoLeader || reply == "OK" {
		r.checkHeld(reply)
	}
}

const replyTimeout = 2 * time.Minute

func (r *reader) request(commands ...[]string) {
	var text []byte
	for _, args := range commands {
		text = append(text, harness.Encode(args...)...)
	}
	r.asked, r.sent = append(r.asked, commands...), time.Now()
	if r.open(replyTimeout) == nil {
		_, _ = r.conn.Write(text) // if it fails, so does the read
	}
}

// checkReplies returns the reply to the write, or "".
func (r *reader) checkReplies() (written string) {
	for _, args := range r.asked {
		reply, err := r.conn.Receive()
		if r.objects(readerIsAnswered, err != nil, err != nil && r.mayLoseReply(err)) {
			r.object(readerIsAnswered, "%s has not answered %.40q, which was sent at %.3f s: %v", r.at.name, args, r.sent.Sub(r.begin).Seconds(), err)
		}
		if err != nil {
			return written
		}
		if text, refused := reply.(harness.RedisError); refused {
			r.checkError(r.plain.addr, args, string(text), r.sent)
		}
		if args[0] == "SET" {
			written = fmt.Sprint(reply)
			r.checkEffect(written)
		}
	}
	return written
}

func (r *reader) checkEffect(reply string) {
	r.say("SET %s at %s, sent at %.3f s: %s", r.key, r.at.name, r.sent.Sub(r.begin).Seconds(), reply)
	if reply != "OK" && !strings.Contains(reply, " not applied") {
		return
	}
	r.readLater(redisRegister, r.key, func(value string) {
		if r.objects(rightAnswers, (value == "written") != (reply == "OK"), false) {
			r.object(rightAnswers, "%s is %q, although %s has answered its write with %q", r.key, value, r.at.name, reply)
		}
	})
}

// mayLoseReply reports whether something has happened that ends any connection, or holds it up.
func (r *reader) mayLoseReply(err error) bool {
	if errors.Is(err, os.ErrDeadlineExceeded) && r.lookBack(time.Since(r.sent), r.at.only()).struck {
		return true
	}
	p, counts, was := r.at.process.Load(), &r.at.faultCounts, r.conditionsSince(r.opened)
	ended := p == nil || p.ctx.Err() != nil || p.hurt() || counts.dropped.since(r.opened) || counts.stopped.since(r.opened)
	return ended || counts.reset.since(r.opened) || was.Leaving || was.Damage || r.lookBack(time.Since(r.opened), r.at.only()).cutOff
}

// checkHeld objects to the refusal of a write if other clients' writes went through meanwhile.
func (r *reader) checkHeld(reply string) {
	const enough = 2 * time.Second
	var served, longest time.Duration
	for _, s := range r.samplesSince(r.sent) {
		if s.at.Sub(r.sent) > r.plan.leaderWait {
			break
		}
		served += tickTime
		if s.serving&r.at.only() == 0 {
			served = 0
		}
		longest = max(longest, served)
	}
	was := r.conditionsSince(r.sent)
	excuse := longest < enough || r.lookBack(time.Since(r.sent), r.at.only()).silent || was.Leaving || was.Damage || was.FullDisk || r.plan.hasLoad()
	if r.objects(workerGoesOn, reply != "OK", excuse) {
		r.object(workerGoesOn, "%s has served others for %v, and yet refused a write from %.3f s: %s", r.at.name, longest, r.sent.Sub(r.begin).Seconds(), reply)
	}
}
