package client

// This file writes to streams, and consumes them.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/raftcask/raftcask/client/internal/handover"
)

// XAdd appends an entry to a stream, and returns its id. The entry must have a field.
func (c *Client) XAdd(ctx context.Context, key string, fields map[string][]byte) (id string, err error) {
	answer, err := c.write(ctx, func(b *Batch) { b.XAdd(key, fields) }).Bytes()
	return string(answer), err
}

// XTrim removes all but the newest entries of a stream, and returns how many it has removed. It
// does not spare entries that a group has yet to consume.
func (c *Client) XTrim(ctx context.Context, key string, keep int64) (int64, error) {
	return c.write(ctx, func(b *Batch) { b.XTrim(key, keep) }).Int()
}

// StreamEntry is an entry of a stream, as a consumer gets it.
type StreamEntry struct {
	ID     string
	Fields map[string][]byte
	// Deliveries is 1 the first time. It is higher if a consumer has failed or died before it had
	// finished with the entry.
	Deliveries int64
}

// ConsumeOptions configures Consume. Group is required.
type ConsumeOptions struct {
	// Group is the consumer group. Each entry goes to one consumer of each group. A new group
	// begins with the oldest entry.
	Group string
	// Consumer is the name that XINFO and XPENDING show; default the host's name. Several
	// consumers may have the same name.
	Consumer string
	// ClaimAfter is how long an entry waits for another try after its consumer has failed or died.
	// Default 30 s. Give all consumers of a group the same value, well above the time of an
	// election.
	ClaimAfter time.Duration
}

// Consume passes the entries of a stream to handle, one at a time, and creates the stream and the
// group if necessary. For more at a time, call it in several goroutines or programs.
//
// If handle returns nil, Consume acknowledges the entry. Otherwise, or if the program dies, a
// consumer of the group gets the entry again after ClaimAfter. So each entry is handled at least
// once, and handle must bear a repetition. To give up on an entry, look at its Deliveries, and
// return nil. handle may take longer than ClaimAfter: Consume keeps the entry for it.
//
// Consume outlasts elections and outages. It returns ctx.Err() when ctx has ended and handle has
// returned; another error means that trying again cannot help. Acknowledged entries stay in the
// stream until XTrim removes them.
func (c *Client) Consume(ctx context.Context, key string, o ConsumeOptions, handle func(context.Context, StreamEntry) error) error {
	o.ClaimAfter = cmp.Or(o.ClaimAfter, 30*time.Second)
	switch {
	case o.Group == "":
		return errors.New("client: Consume needs the name of a Group")
	case o.ClaimAfter < 10*time.Millisecond:
		return fmt.Errorf("client: a ClaimAfter of %v: it must be at least 10 ms", o.ClaimAfter)
	case o.Consumer == "":
		host, _ := os.Hostname() // any name will do
		o.Consumer = cmp.Or(host, "consumer")
	}
	s := consumer{ConsumeOptions: o, client: &Client{core: c.core}, key: key, handle: handle, searchFrom: "-"}
	s.client.settings = c.settings
	s.client.settings.stale = nil
	for ctx.Err() == nil {
		err := s.step(ctx)
		if refusedWith(err, "NOGROUP") {
			err = s.client.one(ctx, newRequest("XGROUP", "CREATE", key, o.Group, "0", "MKSTREAM")).Err
		}
		switch {
		case err == nil || refusedWith(err, "BUSYGROUP") || ctx.Err() != nil:
		case !passes(err):
			return err
		default:
			pause := c.operate(ctx)
			_ = pause.pause(longestPause, nil) // the loop and the next call notice what ends it
			pause.end()
		}
	}
	return ctx.Err()
}

func refusedWith(err error, code string) bool {
	refusal, ok := errors.AsType[*ServerError](err)
	return ok && refusal.Code() == code
}

// passes reports whether an error may go away by itself.
func passes(err error) bool {
	outage := errors.Is(err, ErrUnavailable) || errors.Is(err, ErrNotApplied) || errors.Is(err, ErrOutcomeUnknown)
	lasting := errors.Is(err, ErrClosed) || errors.Is(err, ErrOtherCluster) || handover.IsMistake(err)
	return outage && !lasting
}

// consumer is one call of Consume. It needs no answer to arrive: an entry that the cluster has
// delivered to nobody is claimed like that of a dead consumer.
type consumer struct {
	ConsumeOptions
	client *Client
	key    string
	handle func(context.Context, StreamEntry) error

	searchFrom string    // The search for abandoned entries goes on at this id.
	searchAt   time.Time // The search goes on at this time.
}

// step handles at most one abandoned entry and one new one, so that neither kind holds up the other.
func (s *consumer) step(ctx context.Context) error {
	if !time.Now().Before(s.searchAt) {
		if err := s.claim(ctx); err != nil || ctx.Err() != nil {
			return err
		}
	}
	result := s.client.waitOnce(ctx, func(wait time.Duration) request {
		r := newRequest("XREADGROUP", "GROUP", s.Group, s.Consumer, "COUNT", "1")
		wait = min(wait, time.Until(s.searchAt))
		if wait > 0 {
			r.args = append(r.args, "BLOCK", number(max(wait.Milliseconds(), 1)))
		}
		r.args = append(r.args, "STREAMS", s.key, ">")
		return r
	})
	if streams, ok := result.Value.(map[any]any); ok {
		result.Value = streams[s.key]
	}
	return s.process(ctx, result, 1)
}

// claim handles the next entry that has been pending for ClaimAfter, if there is one.
func (s *consumer) claim(ctx context.Context) error {
	idle := number(s.ClaimAfter.Milliseconds())
	found := s.client.one(ctx, newRequest("XPENDING", s.key, s.Group, "IDLE", idle, s.searchFrom, "+", "1"))
	if found.Err != nil {
		return found.Err
	}
	pending := itemAt(found.Value, 0)
	id, ok := itemAt(pending, 0).([]byte)
	if !ok {
		s.searchFrom = "-"
		s.searchAt = time.Now().Add(s.ClaimAfter / 4)
		return nil
	}
	s.searchFrom = "(" + string(id) // an entry that fails again and again must not hide the later ones
	deliveries, _ := itemAt(pending, 3).(int64)
	return s.process(ctx, s.client.one(ctx, newRequest("XCLAIM", s.key, s.Group, s.Consumer, idle, string(id))), deliveries+1)
}

// process handles the entry in an answer, if there is one.
func (s *consumer) process(ctx context.Context, answer Result, deliveries int64) error {
	item := itemAt(answer.Value, 0)
	if item == nil {
		return answer.Err
	}
	id, ok := itemAt(item, 0).([]byte)
	fields, err := Result{Value: itemAt(item, 1)}.list()
	entry := StreamEntry{ID: string(id), Fields: make(map[string][]byte, len(fields)/2), Deliveries: deliveries}
	for ; len(fields) >= 2; fields = fields[2:] {
		entry.Fields[string(fields[0])] = fields[1]
	}
	entry, err = parsed(entry, ok && err == nil, answer)
	if err != nil {
		return err
	}
	regardless := context.WithoutCancel(ctx)
	handled := false
	if ctx.Err() == nil {
		handled = s.keepWhileHandled(ctx, entry) == nil
	}
	switch {
	case handled:
		ack := newRequest("XACK", s.key, s.Group, entry.ID)
		ack.repeatable = true
		return s.client.one(regardless, ack).Err
	case ctx.Err() != nil: // the program stops, so the others need not wait for ClaimAfter
		return s.setIdle(regardless, entry.ID, s.ClaimAfter)
	}
	return nil
}

// keepWhileHandled calls handle. Meanwhile it keeps the entry from looking abandoned.
func (s *consumer) keepWhileHandled(ctx context.Context, entry StreamEntry) error {
	keeping, stop := context.WithCancel(context.WithoutCancel(ctx)) // handle may go on after ctx has ended
	var keeper sync.WaitGroup
	defer keeper.Wait()
	defer stop()
	keeper.Go(func() {
		ticker := time.NewTicker(s.ClaimAfter / 3)
		defer ticker.Stop()
		for {
			select {
			case <-keeping.Done():
				return
			case <-ticker.C:
				_ = s.setIdle(keeping, entry.ID, 0) // at worst, the entry is handled twice
			}
		}
	})
	return s.handle(ctx, entry)
}

func (s *consumer) setIdle(ctx context.Context, id string, idle time.Duration) error {
	r := newRequest("XCLAIM", s.key, s.Group, s.Consumer, "0", id, "IDLE", number(idle.Milliseconds()), "JUSTID")
	r.repeatable = true
	return s.client.one(ctx, r).Err
}
