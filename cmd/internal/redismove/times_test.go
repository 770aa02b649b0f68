package redismove

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// verifyKey compares the key "k".
func verifyKey(t *testing.T, from, to *side) (said string, j *job) {
	var stderr strings.Builder
	j = &job{shown: cli.ShowProgress(&stderr, func() string { return "" })}
	p := &pair{job: j, from: from.serve, to: to.serve}
	keys, err := p.describe(t.Context(), []string{"k"})
	if err == nil {
		err = new(verifier).compareBatch(t.Context(), p, keys)
	}
	if j.shown.Stop(); err != nil {
		t.Fatal(err)
	}
	return stderr.String(), j
}

func TestAnyExpirySurvivesWhateverTheClocksSay(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.New(t), 0))
	someTime := func(latest int64) int64 {
		return []int64{latest, latest - rng.Int64N(1e8), latest / 2, latest >> rng.IntN(5), 2e12 + rng.Int64N(latest-2e12), 2e12}[rng.IntN(6)]
	}
	for range 300 {
		vtime.Test(t, func(t *testing.T) {
			source := []string{"SET k v", "RPUSH k a", fmt.Sprintf("HSET k f v; HPEXPIREAT k %d FIELDS 1 f", someTime(1<<46-1))}[rng.IntN(3)]
			source += fmt.Sprint("; PEXPIREAT k ", someTime(math.MaxInt64))
			p := newPatcher(t, source, "")
			refused := []string{"DUMP", "PEXPIRETIME", "nothing"}[rng.IntN(3)]
			if strings.HasPrefix(source, "HSET") { // without a server as its source, a job trusts the clocks
				refused = "DUMP"
			}
			for _, s := range []*side{p.from, p.to} {
				ahead := time.Duration(rng.IntN(3)-1) * time.Hour
				s.Clock = func() time.Time { return time.Now().Add(ahead) }
				s.play = func(line string) (client.Result, bool) {
					time.Sleep(time.Millisecond)
					return client.Result{Err: problem("NOPERM")}, strings.HasPrefix(line, refused)
				}
			}
			if rng.IntN(2) == 0 || strings.HasPrefix(source, "RPUSH") { // patching a list would sleep under a lock
				if said, j := importKey(t, p.from, p.to); j.done.Load() != 1 {
					t.Fatalf("%s: not imported: %s", source, said)
				}
			} else if err := p.patch(); err != nil {
				t.Fatalf("%s: not patched: %v", source, err)
			}
			if said, j := verifyKey(t, p.from, p.to); j.done.Load() != 1 {
				t.Fatalf("%s: not identical: %s", source, said)
			}
			p.to.do([]string{"DEL", "PERSIST"}[rng.IntN(2)], "k")
			if _, j := verifyKey(t, p.from, p.to); j.problems.Load() != 1 {
				t.Fatalf("%s: verify overlooks a difference", source)
			}
		})
	}
}

func TestKeyThatIsRenewedHasNotGoneAway(t *testing.T) {
	for _, source := range []string{"SET k v", "RPUSH k a b"} {
		vtime.Test(t, func(t *testing.T) {
			from, to := sideWith(t, source+"; PEXPIRE k 500"), newSide()
			now := time.Now()
			from.Clock = func() time.Time { return now } // the key always has 500 ms left
			from.play = func(string) (client.Result, bool) {
				time.Sleep(time.Second)
				return client.Result{}, false
			}
			if said, _ := verifyKey(t, from, to); !strings.Contains(said, "missing") {
				t.Errorf("%s: verify says %q", source, said)
			}
			if said, _ := importKey(t, from, to); to.do("PTTL", "k").Value != int64(500) {
				t.Errorf("%s: the copy has %v ms left; import says %q", source, to.do("PTTL", "k").Value, said)
			}
		})
	}
}

func TestOwnReadsOfTimesAreNotBlamedOnPrograms(t *testing.T) {
	if got := calledCommands(state{"cmdstat_hpttl": "calls=1", "cmdstat_hexpire": "calls=1"}); fmt.Sprint(got) != "[hexpire]" {
		t.Errorf("the programs are said to use %v", got)
	}
}

func TestExportedHashIsEqualInARedisWhoseFieldsCannotExpire(t *testing.T) {
	answers := bothTimes{
		there: client.Result{Value: []any{int64(fieldLasts)}},
		here:  client.Result{Err: &client.ServerError{Text: "ERR unknown command 'HPTTL'"}},
	}
	p := &pair{job: &job{}}
	if err := p.compareTimes(&key{kind: "hash"}, []member{{"field", "value"}}, answers); err != nil {
		t.Errorf("the hash differs: %v", err)
	}
}
