package redeliver

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

const (
	sidekiqJob = `{"class":"Mailer","args":[1],"jid":"b4a577ed"}`
	celeryJob  = `{"body": "W10=", "headers": {"lang": "py", "task": "add"}}`
)

func brpop(key, element string) ([]command.Call, []command.Reply) {
	spec, _ := command.Find([]byte("brpop"))
	return []command.Call{{Spec: spec, Args: [][]byte{[]byte("brpop"), []byte(key), []byte("0")}}},
		[]command.Reply{command.Array(command.BulkString(key), command.BulkString(element))}
}

func TestOnlyUnprotectedJobQueuesAreLoggedWithTheirPatterns(t *testing.T) {
	for _, c := range []struct{ present, key, element, want string }{
		{"", "queue:default", sidekiqJob, "queue:*"},
		{"mine", "{shop}:queue:a b", sidekiqJob, "mine,{shop}:queue:*"},
		{"", "it's, $(x)", sidekiqJob, "it?s????x?"},
		{"", "celery", celeryJob, "celery*"},
		{"", "mail\x06\x163", celeryJob, "mail"},
		{"mail", "mail\x06\x163", celeryJob, ""},
		{"", "lessons", `{"class":"7b","args":[]}`, ""},
		{"", "rq:queue:low", "id", "rq:queue:*"},
		{"", "shop:rq:queue:low", "id", "shop:rq:queue:*"},
		{"queue:*", "queue:default", sidekiqJob, ""},
		{"", "queue:default", "token", ""},
		{"", "irq:queue:1", "id", ""},
		{"", "resque:queue:a", `{"class":"Mailer","args":[{"jid":"1"}]}`, "resque:queue:*"},
		{"", "chat", `{"class":1,"jid":"ada@example.test"}`, ""},
		{"", "1.reply.celery.pidbox", `{"headers": {"ticket": "1"}}`, ""},
		{"", "torn", sidekiqJob[:len(sidekiqJob)-1], ""},
	} {
		var log bytes.Buffer
		present, _ := ParsePatterns(c.present)
		d := NewDetector(present, slog.New(slog.NewTextHandler(&log, nil)))
		for range 3 {
			d.Observe(brpop(c.key, c.element))
			d.Refresh()
		}
		want := min(len(c.want), 1)
		if len(d.Queues()) != want || strings.Count(log.String(), "--redeliver '"+c.want+"'") != want {
			t.Errorf("%q: want %q, got %v and the log %s", c.key, c.want, d.Queues(), &log)
		}
	}
}

func TestRQ2WithASingleQueueIsReportedOnlyWithoutAPattern(t *testing.T) {
	present, _ := ParsePatterns("rq:queue:safe")
	d := NewDetector(present, slog.New(slog.DiscardHandler))
	spec, _ := command.Find([]byte("blmove"))
	for _, lists := range []string{"rq:queue:a rq:queue:a:intermediate", "rq:queue:safe rq:queue:safe:intermediate", "rq:queue:b mine", "c c:intermediate"} {
		move := command.Call{Spec: spec, Args: bytes.Fields([]byte("blmove " + lists + " LEFT RIGHT 5"))}
		d.Observe([]command.Call{move}, []command.Reply{command.BulkString("id")})
	}
	advice, setting := Advise(present.String(), d.Queues())
	if len(d.Queues()) != 1 || strings.Contains(advice, "second queue") || !strings.Contains(setting, "rq:queue:*") {
		t.Error(d.Queues(), advice, setting)
	}
}

func FuzzAdvisedSettingProtectsTheQueue(f *testing.F) {
	for _, key := range []string{
		"", "on", "--x", "--:queue:a", " a,b ", "{", "}{", `a\`, "[*?", "'\"`\n\x1b", "größe\xff", "\x06\x163", "a\x06\x1610",
		strings.Repeat("{", 199), strings.Repeat("語", 300),
	} {
		f.Add([]byte(key))
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		for _, library := range []string{joblib.Sidekiq, joblib.Celery, joblib.RQ, joblib.Resque} {
			_, setting := Advise("mine", []vitals.Queue{{Key: []byte(nameOf(0, key).key), Unprotected: library}})
			text := strings.TrimSuffix(strings.TrimPrefix(setting, "--redeliver '"), "'")
			p, err := ParsePatterns(text)
			if err != nil || !p.Match(key) || !p.Match([]byte("mine")) || strings.ContainsAny(text, "'\"\\$` \n") {
				t.Errorf("%s, %q: %s: %v", library, key, setting, err)
			}
		}
	})
}

func TestAdviceQuotesThePresentPatterns(t *testing.T) {
	if _, got := Advise(`it[']s`, nil); got != `--redeliver 'it['\'']s'` {
		t.Error(got)
	}
}

func TestReportsOfQueuesAreBoundedAndEnd(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		d, c := NewDetector(Patterns{}, slog.New(slog.DiscardHandler)), new(counts)
		records := map[delivery.ID]record{}
		for i := range 1000 {
			key := fmt.Sprint("tenant", i)
			d.Observe(brpop(key, celeryJob))
			c.addReturned(listName{0, key}, 1)
			records[delivery.NewID(1, uint64(i), [6]byte{})] = record{list: listName{1, key}, jobs: 2}
		}
		c.setUnconfirmed(records)
		if len(d.Queues()) != maxReported || len(c.Queues()) != 2*maxReported || c.Unconfirmed() != 2000 {
			t.Errorf("%d and %d queues, %d jobs", len(d.Queues()), len(c.Queues()), c.Unconfirmed())
		}
		if advice, setting := Advise("", d.Queues()); setting != "" || !strings.Contains(advice, "only 64") {
			t.Error(advice, setting)
		}
		c.setUnconfirmed(nil)
		for range 3 {
			time.Sleep(reportTime / 2)
			d.Refresh()
			d.Observe(brpop("tenant0", celeryJob))
		}
		if len(d.Queues()) != 1 || len(c.Queues()) != 0 {
			t.Errorf("left: %v, %v", d.Queues(), c.Queues())
		}
	})
}

// BenchmarkObserve: what does a pop pay for the detector?
func BenchmarkObserve(b *testing.B) {
	for name, element := range map[string]string{"job": sidekiqJob, "json": `{"headers":{}}`, "other": "token"} {
		b.Run(name, func(b *testing.B) {
			d := NewDetector(Patterns{}, slog.New(slog.DiscardHandler))
			calls, replies := brpop("queue:default", element)
			b.ReportAllocs()
			for b.Loop() {
				d.Observe(calls, replies)
			}
		})
	}
}
