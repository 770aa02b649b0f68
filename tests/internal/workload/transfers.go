package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	transferKind = "transfer"
	// bankAccounts is low, so that transfers conflict, and often name one account twice.
	bankAccounts = 4
)

// journal is a collection to which each transfer adds its name. In add and read, KEY and JOB stand
// for the key and that name.
type journal struct{ name, add, read, count string }

func (j journal) length(snapshot *client.Snapshot, b bank) (int64, error) {
	return snapshot.Do(j.count, b.journal(j.name)).Int()
}

var journals = []journal{
	{"list", "RPUSH KEY JOB", "LRANGE KEY 0 -1", "LLEN"},
	{"hash", "HSET KEY JOB 1", "HGETALL KEY", "HLEN"},
	{"set", "SADD KEY JOB", "SMEMBERS KEY", "SCARD"},
	{"zset", "ZADD KEY 0 JOB", "ZRANGE KEY 0 -1", "ZCARD"},
	{"stream", "XADD KEY * of JOB", "XRANGE KEY - +", "XLEN"},
}

// bank names the keys of one segment. Its accounts are strings that add up to 0.
type bank int64

func (b bank) account(i int) string       { return fmt.Sprintf("bank-%d/account-%d", b, i) }
func (b bank) journal(name string) string { return fmt.Sprintf("bank-%d/%s", b, name) }

// transfer moves an amount from one account to another, or to the same.
type transfer struct {
	bank             bank
	name             string
	from, to, amount int
	// failsAt is the place of a command that fails among those for the journals, or -1.
	failsAt int
	outcome harness.Outcome // NotApplied also after a rollback or a preview
}

// entries returns the commands that note the transfer.
func (t *transfer) entries() (commands [][]string) {
	for _, j := range journals {
		commands = append(commands, jobCommand(j.add, t.bank.journal(j.name), t.name+jobPadding))
	}
	if t.failsAt >= 0 {
		commands = slices.Insert(commands, t.failsAt, failingCommand())
	}
	return commands
}

// transfers checks Transact and MULTI ATOMIC. A transaction is applied once or not at all, to keys
// of all types alike. A function of Transact reads its own writes, and sees only states that have
// existed, also in a run that ends with a conflict.
type transfers struct {
	findings
	sent                                 map[string]*transfer // since the last checkpoint, by name
	applied, takenBack, audits, ownReads int
}

func (f *Traffic) startTransfers(ctx context.Context, rng *rand.Rand) story {
	s := &transfers{sent: map[string]*transfer{}}
	step := func(a *actor) { s.step(a, bank(f.segment.Load())) }
	f.cast(ctx, transferKind, rng, step, f.newSDKCaller()) // so that functions also conflict with each other
	return s
}

func (s *transfers) step(a *actor, b bank) {
	t := &transfer{bank: b, name: a.unique, from: a.IntN(bankAccounts), to: a.IntN(bankAccounts), amount: 1 + a.IntN(1000), failsAt: -1}
	if a.IntN(3) == 0 {
		t.failsAt = a.IntN(len(journals) + 1)
	}
	var got answer
	multi := atomicMulti
	if sdk, isSDK := a.caller.(sdkCaller); isSDK {
		got = a.count(s.transact(sdk, t, a.Rand))
	} else {
		if a.IntN(4) == 0 {
			multi = previewMulti
		}
		amount := strconv.Itoa(t.amount)
		pay, receive := one("DECRBY", b.account(t.from), amount), one("INCRBY", b.account(t.to), amount)
		got = a.askTransaction(multi, slices.Concat(pay, t.entries(), receive)...)
	}
	s.note(t, multi, got)
}

func (s *transfers) note(t *transfer, multi string, got answer) {
	s.Lock()
	defer s.Unlock()
	_, succeeded := got.reply.([]any)
	expected := succeeded
	if t.failsAt >= 0 {
		expected = got.reply == failingError
	}
	if got.outcome == harness.Acknowledged && !expected {
		s.violateLocked("%s of transfer %+v: %.200v", multi, *t, got.reply)
	}
	t.outcome, s.sent[t.name] = got.outcome, t
	if t.failsAt >= 0 || multi == previewMulti {
		t.outcome = harness.NotApplied
		s.takenBack++
	}
}

// transact runs a transfer with Transact. Only the first run of its function may check what it
// reads, because a run with so many reads seldom commits in a busy bank.
func (s *transfers) transact(sdk sdkCaller, t *transfer, rng *rand.Rand) answer {
	ctx, cancel := context.WithTimeout(context.Background(), harness.OpTimeout)
	defer cancel()
	runs := 0
	_, err := sdk.Transact(ctx, func(snapshot *client.Snapshot, b *client.Batch) error {
		runs++
		switch {
		case runs > 1:
		case rng.IntN(3) == 0:
			if err := s.audit(snapshot, t); err != nil {
				return err
			}
		case t.failsAt < 0:
			return s.writeAndRead(snapshot, b, t, journals[rng.IntN(len(journals))])
		}
		return t.write(snapshot, b)
	})
	return classifySDK(client.Result{Value: []any{}, Err: err})
}

// write computes the new balances, as an application does.
func (t *transfer) write(snapshot *client.Snapshot, b *client.Batch) error {
	for _, side := range []struct{ account, amount int }{{t.from, -t.amount}, {t.to, t.amount}} {
		key := t.bank.account(side.account)
		balance, err := readBalance(snapshot, key)
		if err != nil {
			return err
		}
		b.Set(key, []byte(strconv.Itoa(balance+side.amount)))
	}
	for _, args := range t.entries() {
		b.Do(anys(args)...)
	}
	return nil
}

// writeAndRead checks that the function sees its own entry in a journal.
func (s *transfers) writeAndRead(snapshot *client.Snapshot, b *client.Batch, t *transfer, j journal) error {
	before, err := j.length(snapshot, t.bank)
	if err != nil {
		return err
	}
	if err := t.write(snapshot, b); err != nil {
		return err
	}
	after, err := j.length(snapshot, t.bank)
	if err != nil {
		return err
	}
	s.Lock()
	defer s.Unlock()
	s.ownReads++
	if after != before+1 {
		s.violateLocked("the function of transfer %+v saw %d entries in the %s before its own, and then %d", *t, before, j.name, after)
	}
	return nil
}

// audit reads the accounts and the journals one after another, while others write them. If one of
// them writes meanwhile, a read must fail, and the function ends there.
func (s *transfers) audit(snapshot *client.Snapshot, t *transfer) error {
	s.Lock()
	s.audits++
	s.Unlock()
	sum := 0
	for i := range bankAccounts {
		balance, err := readBalance(snapshot, t.bank.account(i))
		if err != nil {
			return err
		}
		sum += balance
	}
	if sum != 0 {
		s.violate("the function of transfer %+v saw accounts that add up to %d", *t, sum)
	}
	var entries int64
	for i, j := range journals {
		n, err := j.length(snapshot, t.bank)
		if err != nil {
			return err
		}
		if i > 0 && n != entries {
			s.violate("the function of transfer %+v saw %d entries in the %s, and %d in the %s", *t, entries, journals[i-1].name, n, j.name)
		}
		entries = n
	}
	return nil
}

func readBalance(snapshot *client.Snapshot, key string) (int, error) {
	text, err := snapshot.Get(key)
	if errors.Is(err, client.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(text))
}

// books has what a bank holds at one moment.
type books struct {
	balances [bankAccounts]int
	entries  [][]string // the names in each journal
}

// drain compares the bank with what its clients were told, and deletes it.
func (s *transfers) drain(f *Traffic) {
	c := f.raw(f.addrs[f.rng.IntN(len(f.addrs))])
	defer c.close()
	b := bank(f.segment.Load())
	var keys []string
	var reads [][]string
	for i := range bankAccounts {
		keys = append(keys, b.account(i))
		reads = append(reads, []string{"GET", b.account(i)})
	}
	for _, j := range journals {
		keys = append(keys, b.journal(j.name))
		reads = append(reads, jobCommand(j.read, b.journal(j.name), ""))
	}
	replies := mustRead(f.t, c, between(plainMulti, reads...)...)
	var found books
	for i, reply := range replies[:bankAccounts] {
		text, _ := reply.(string)
		found.balances[i], _ = strconv.Atoi(text) // a missing key counts as 0
	}
	for _, reply := range replies[bankAccounts:] {
		found.entries = append(found.entries, jobsIn(reply))
	}
	s.balance(found)
	askOnce(c, append([]string{"DEL"}, keys...)...)
}

// balance takes the list for the truth, because it shows a transfer that was applied twice.
func (s *transfers) balance(found books) {
	s.Lock()
	defer s.Unlock()
	times := map[string]int{}
	var balances [bankAccounts]int
	for _, name := range found.entries[0] {
		times[name]++
		t := s.sent[name]
		if t == nil {
			s.violateLocked("transfer %s was applied, and nobody has sent it", name)
			continue
		}
		balances[t.from] -= t.amount
		balances[t.to] += t.amount
	}
	for _, name := range slices.Sorted(maps.Keys(s.sent)) {
		t, n := s.sent[name], times[name]
		if n > 1 || n == 1 && t.outcome == harness.NotApplied || n == 0 && t.outcome == harness.Acknowledged {
			s.violateLocked("transfer %+v was applied %d times", *t, n)
		}
	}
	if found.balances != balances {
		s.violateLocked("the accounts have %v, and the transfers in the list make %v", found.balances, balances)
	}
	listed := slices.Sorted(maps.Keys(times))
	for i, names := range found.entries[1:] {
		if !slices.Equal(slices.Compact(slices.Sorted(slices.Values(names))), listed) {
			s.violateLocked("the %s has other transfers than the list: %d, and not %d", journals[1+i].name, len(names), len(listed))
		}
	}
	s.applied += len(times)
	clear(s.sent)
}

func (s *transfers) verdict() ([]error, string) {
	s.Lock()
	defer s.Unlock()
	return s.violations, fmt.Sprintf("%d transfers were applied once, and %d rollbacks and previews left nothing; functions began %d audits, and read their own entry %d times",
		s.applied, s.takenBack, s.audits, s.ownReads)
}
