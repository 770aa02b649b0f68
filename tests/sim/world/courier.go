package world

import (
	"cmp"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/model"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// courier takes the pipelines of one client to some node, and finds out what has become of them. It
// sends nothing twice.
type courier struct {
	of *program
	id string
	// once: all writes go in ONCE, so that their outcome can be settled. A flush always does,
	// because a late copy of it would also take the keys of later generations.
	once  bool
	quick bool // its commands are not held without a leader, as those of the SDK

	conn   plain
	at     *machine
	db     int // that conn has selected
	number int // of the last pipeline; each of its places has a slot
}

// delivery is a pipeline that was sent.
type delivery struct {
	to     *machine
	began  time.Time
	took   time.Duration
	errors map[int]string // the refusals, by the index of their step
}

// carry sends the steps, and sets their outcomes.
func (c *courier) carry(db int, steps []*model.Step, timeout time.Duration) delivery {
	c.number++
	connected := c.connect(db)
	d := delivery{to: c.at, began: time.Now(), errors: map[int]string{}}
	for _, s := range steps {
		s.DB, s.Outcome = db, model.Refused
	}
	if !connected || c.conn.open(timeout) != nil {
		return d
	}
	var request []byte
	for i, s := range steps {
		s.Outcome, request = model.Unknown, append(request, c.encode(i, s)...)
	}
	_, err := c.conn.conn.Write(request)
	for i := 0; i < len(steps) && err == nil; i++ {
		var reply any
		if reply, err = c.receive(steps[i]); err == nil {
			d.errors[i] = conclude(steps[i], reply)
		}
	}
	if d.took = time.Since(d.began); err != nil {
		c.conn.close()
	}
	for i, s := range steps {
		if ticket := c.ticket(i, s); s.Outcome == model.Unknown && ticket != nil {
			c.settle(ticket, s)
		}
	}
	return d
}

// connect goes to another node now and then.
func (c *courier) connect(db int) (ok bool) {
	if c.conn.conn == nil || oneIn(50) {
		c.conn.close()
		c.at, c.db = c.of.anyMachine(), -1
		c.conn = plain{net: c.of.net, addr: c.at.at(respPort)}
		if c.quick && !c.prepare("CLIENT", "CAPA", "FAREWELL") {
			return false
		}
	}
	if c.db != db && !c.prepare("SELECT", strconv.Itoa(db)) {
		return false
	}
	c.db = db
	return true
}

func (c *courier) prepare(args ...string) (ok bool) {
	reply, _ := c.conn.do(time.Second, args...) // nil after an error
	if reply != harness.OK {
		c.conn.close()
	}
	return reply == harness.OK
}

// ticket returns the words before a step that goes in ONCE, or nil.
func (c *courier) ticket(place int, s *model.Step) []string {
	if s.Writes() && (c.once || has(s, "FLUSHALL", "FLUSHDB")) {
		return []string{"ONCE", c.id + "/" + strconv.Itoa(place), strconv.Itoa(c.number)}
	}
	return nil
}

func (c *courier) encode(place int, s *model.Step) []byte {
	if s.Multi == model.Alone {
		return harness.Encode(append(c.ticket(place, s), s.Commands[0]...)...)
	}
	request := harness.Encode(strings.Fields(string(s.Multi))...)
	for _, args := range s.Commands {
		request = append(request, harness.Encode(args...)...)
	}
	request = append(request, harness.Encode(append(c.ticket(place, s), "EXEC")...)...)
	if s.Multi == model.Preview { // it watches the keys that it has read
		request = append(request, harness.Encode("UNWATCH")...)
	}
	return request
}

// receive returns the reply to a step. If a transaction is discarded because one of its commands
// was not queued, that is the command's error.
func (c *courier) receive(s *model.Step) (reply any, err error) {
	var refused harness.RedisError
	for i := 0; s.Multi != model.Alone && i <= len(s.Commands); i++ {
		if reply, err = c.conn.conn.Receive(); err != nil {
			return nil, err
		}
		text, _ := reply.(harness.RedisError)
		refused = cmp.Or(refused, text)
	}
	reply, err = c.conn.conn.Receive()
	if _, failed := reply.(harness.RedisError); failed && refused != "" {
		reply = refused
	}
	if err == nil && s.Multi == model.Preview {
		_, err = c.conn.conn.Receive()
	}
	return reply, err
}

// conclude gives a step the outcome of a reply. It returns the text of a refusal, or "".
func conclude(s *model.Step, reply any) string {
	text, _ := reply.(harness.RedisError)
	s.Reply = reply
	switch refusal.CauseOf(string(text)) {
	case refusal.None:
		s.Outcome = model.Answered
		return ""
	case refusal.InDoubt:
		s.Outcome = model.Unknown
	case refusal.ReplyLost:
		s.Outcome = model.Applied
	default:
		s.Outcome = model.Refused
	}
	return string(text)
}

// settle asks one node after the other what has become of a step. The outcome stays unknown if no
// receipt can tell.
func (c *courier) settle(ticket []string, s *model.Step) {
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(upTo(2 * tickTime)) {
		conn := plain{net: c.of.net, addr: c.of.anyMachine().at(respPort)}
		reply, err := conn.do(time.Second+rand.N(2*time.Second), ticket...)
		conn.close()
		text, refused := reply.(harness.RedisError)
		switch replies, _ := reply.([]any); {
		case refusal.CauseOf(string(text)) == refusal.NoReceipt:
			return
		case err != nil || refused:
			continue
		case len(replies) == 0:
			s.Outcome = model.Refused
		default:
			conclude(s, replies[0])
		}
		return
	}
	c.of.object(comesBack, "%q has no answer", ticket)
}
