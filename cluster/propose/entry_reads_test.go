package propose

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

type confirmingStore struct{ *engine.Store }

func (confirmingStore) ConfirmTerm(uint64) bool { return true }

func TestReadBesideAWriteThatFindsNoRoomGoesToTheNextLeader(t *testing.T) {
	other, r := testProposer(t, nil)
	p := New(r, confirmingStore{r.store}, other.opts)
	p.Start()
	t.Cleanup(func() { p.Shutdown(5 * time.Second) })
	p.SetTerm(1)
	if err := p.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.setHold(true)
	write := do(p, put("k", "v"))
	queued(t, p, 1)
	read := doN(p, 2, func(tx *Tx, _ int) {
		tx.noteRead()
		tx.entry.closed = true // as a slow read does, which splits its request
	})
	queued(t, p, 2)
	p.Resume()
	r.awaitEntry()
	r.release(engine.ErrNoSpace)
	if err := <-write; !errors.Is(err, engine.ErrNoSpace) {
		t.Errorf("the write got %v", err)
	}
	if err := <-read; !errors.Is(err, ErrNotLeader) || errors.Is(err, engine.ErrNoSpace) {
		t.Errorf("the read got %v", err)
	}
}

// Full disks cannot delete the receipts of earlier writes when these expire.
func TestExpiredReceiptRefusesNoReadOnFullDisks(t *testing.T) {
	r := newFakeRaft(t, time.Now)
	slot, now := keyspace.NodeReceipts+"0123456789abcdef", r.store.Now()
	r.applyNow(&entry{effects: []effect{
		{key: slot, value: receipt.Receipt{Number: 1}.Encode(), expireAt: now + 1000},
		{key: "session", value: []byte("v"), expireAt: now + 2000},
	}})
	scan := func(tx *Tx) {
		ignore := func([]byte, command.Meta) {}
		for cursor := tx.Scan(0, 1000, ignore); cursor != 0; {
			cursor = tx.Scan(cursor, 1000, ignore)
		}
	}
	for _, c := range []struct {
		name    string
		afterMs int64
		read    func(tx *Tx)
		refused bool
	}{
		{"a forwarded read", 1500, func(tx *Tx) { _, _, _ = tx.Receipt(receipt.Ticket{Key: []byte(slot), Number: 2}) }, false},
		{"KEYS", 1500, scan, false},
		{"KEYS after a client's key has expired", 2500, scan, true},
	} {
		request := newRequest(1, 0, time.Time{}, func(tx *Tx, _ int) { c.read(tx); tx.noteRead() })
		request.evaluate(&Tx{store: confirmingStore{r.store}, overlay: newOverlay(1), entry: new(entry), now: now + c.afterMs, disks: diskSpace{fullness: engine.Full}}, 1<<20)
		if refused := request.errs != nil; refused != c.refused {
			t.Errorf("%s: errors %v, want a refusal: %t", c.name, request.errs, c.refused)
		}
	}
}

// votingStore lets a test answer each confirmation.
type votingStore struct {
	*engine.Store
	fullness engine.Fullness
	asked    chan chan bool
}

func (s votingStore) Fullness() engine.Fullness { return s.fullness }

func (s votingStore) ConfirmTerm(uint64) bool {
	answer := make(chan bool)
	s.asked <- answer
	return <-answer
}

func votingProposer(t *testing.T, fullness engine.Fullness) (*Proposer, *fakeRaft, <-chan chan bool) {
	other, r := testProposer(t, func(o *Options) { o.Gap = func() time.Duration { return time.Millisecond } })
	store := votingStore{r.store, fullness, make(chan chan bool)}
	p := New(r, store, other.opts)
	p.Start()
	t.Cleanup(func() { p.Shutdown(5 * time.Second) })
	p.SetTerm(1)
	return p, r, store.asked
}

func onlyRead(tx *Tx, _ int) { tx.noteRead() }

func wantNoAnswerYet(t *testing.T, result <-chan error) {
	t.Helper()
	synctest.Wait()
	select {
	case err := <-result:
		t.Fatalf("answered too early, with %v", err)
	default:
	}
}

func TestWriteOvertakesAReadThatADeposedLeaderThenRefuses(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _, asked := votingProposer(t, 0)
		read := do(p, onlyRead)
		majority := <-asked
		must(t, <-do(p, put("k", "v")))
		wantNoAnswerYet(t, read)
		majority <- false
		if err := <-read; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the read got %v", err)
		}
	})
}

func TestConfirmedReadShowsNoWriteThatIsThenLost(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r, asked := votingProposer(t, 0)
		r.setHold(true)
		do(p, put("k", "v"))
		r.awaitEntry()
		p.NoteStored()
		read := do(p, onlyRead)
		majority := <-asked
		majority <- true
		wantNoAnswerYet(t, read)
		r.release(engine.ErrNoSpace)
		if err := <-read; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the read got %v", err)
		}
	})
}

// asClient returns an operation that runs a command as the executor does.
func asClient(text string) func(*Tx, int) {
	return func(tx *Tx, _ int) { tx.Attempt(func() { lines(text)(tx) }) }
}

func TestWriteThatChangesNothingNeedsAMajorityButNoEntry(t *testing.T) {
	for _, text := range []string{"SET k w NX", "RPOP empty", "DEL absent", "SADD s m", "INCR k"} {
		for leads, want := range map[bool]error{true: nil, false: ErrNotLeader} {
			vtime.Test(t, func(t *testing.T) {
				p, r, asked := votingProposer(t, engine.HasRoom)
				mustAll(t, do(p, put(string(keyspace.Level), "2")))
				mustAll(t, do(p, asClient("SET k v; SADD s m")))
				last := r.store.LastIndex()
				write := do(p, asClient(text))
				synctest.Wait()
				if r.store.LastIndex() != last {
					t.Fatalf("%s has logged an entry", text)
				}
				wantNoAnswerYet(t, write)
				majority := <-asked
				majority <- leads
				if err := <-write; !errors.Is(err, want) {
					t.Errorf("%s got %v, want %v", text, err, want)
				}
			})
		}
	}
}

func TestRefusedLockWaitsForTheWriteThatHoldsIt(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r, asked := votingProposer(t, engine.HasRoom)
		r.setHold(true)
		do(p, asClient("SET lock a NX"))
		r.awaitEntry()
		p.NoteStored()
		refused := do(p, asClient("SET lock b NX"))
		majority := <-asked
		majority <- true
		wantNoAnswerYet(t, refused)
		r.release(engine.ErrNoSpace)
		if err := <-refused; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the second SET got %v", err)
		}
	})
}

func TestMessagesAndExpiriesAreLoggedWithoutAChangeOfTheCommand(t *testing.T) {
	for _, text := range []string{"PUBLISH c m", "SET brief w XX"} {
		vtime.Test(t, func(t *testing.T) {
			p, r, _ := votingProposer(t, engine.HasRoom)
			mustAll(t, do(p, put(string(keyspace.Level), "8")))
			mustAll(t, do(p, asClient("SET brief v PX 1")))
			time.Sleep(time.Second)
			last := r.store.LastIndex()
			mustAll(t, do(p, asClient(text)))
			if r.store.LastIndex() != last+1 {
				t.Errorf("%s has logged no entry", text)
			}
		})
	}
}

func TestPipelineOfReadsOnFullDisksWaitsForEachConfirmation(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _, asked := votingProposer(t, engine.Full)
		reads := doN(p, 2, func(tx *Tx, _ int) {
			tx.noteRead()
			tx.entry.closed = true
		})
		first, second := <-asked, <-asked
		second <- true
		wantNoAnswerYet(t, reads)
		first <- false
		if err := <-reads; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the reads got %v", err)
		}
	})
}

func TestLongReadHoldsNoWriteWhileItIsConfirmed(t *testing.T) {
	for leads, want := range map[bool]error{true: nil, false: ErrNotLeader} {
		vtime.Test(t, func(t *testing.T) {
			p, _, asked := votingProposer(t, 0)
			read := make(chan error, 1)
			go func() {
				read <- p.ProposeLong(t.Context(), Long{Limit: time.Minute, Eval: func(tx *Tx, _ int) {
					lines("GET k")(tx)
					tx.noteRead()
				}})
			}()
			begin := <-asked
			begin <- true
			end := <-asked
			must(t, offer(p, "SET k v"))
			wantNoAnswerYet(t, read)
			end <- leads
			if err := <-read; !errors.Is(err, want) {
				t.Errorf("the read got %v, want %v", err, want)
			}
		})
	}
}
