package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTransactionWithTooManyOperationsIsRefusedAtOnce(t *testing.T) {
	r := Request{Verb: Txn}
	for i := range MaxOperations / 2 {
		r.Then = append(r.Then, put(fmt.Sprint("put", i), ""), Request{Verb: Delete, Span: WithPrefix(fmt.Append(nil, "delete", i))})
	}
	if err := r.Check(); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	nested := Request{Verb: Txn, Else: []Request{r}}
	if err := nested.Check(); !errors.Is(err, ErrMalformed) {
		t.Errorf("above the limit: %v", err)
	}
}

func randomOperations(random *rand.Rand, depth int) []Request {
	key := func() []byte { return []byte{byte(random.IntN(12))} }
	ops := make([]Request, random.IntN(4))
	for i := range ops {
		switch n := random.IntN(6); {
		case n < 2 && depth > 0:
			ops[i] = Request{Verb: Txn, Then: randomOperations(random, depth-1), Else: randomOperations(random, depth-1)}
		case n == 2:
			ops[i] = Request{Verb: Delete, Span: Span{key(), key()[:random.IntN(2)]}}
		default:
			ops[i] = Request{Verb: Put, Span: Span{Key: key()}}
		}
	}
	return ops
}

// collidesInPairs compares the writes of each operation with those of each other one.
func collidesInPairs(ops []Request) bool {
	for i, first := range ops {
		if collidesInPairs(first.Then) || collidesInPairs(first.Else) {
			return true
		}
		for j, second := range ops {
			tolerated := first.Verb == Txn && second.Verb == Txn && i > j
			if i != j && first.any(func(a *Request) bool {
				return (a.Verb == Put || a.Verb == Delete && !a.endless() && !tolerated) &&
					second.any(func(b *Request) bool { return b.Verb == Put && a.Has(b.Key) })
			}) {
				return true
			}
		}
	}
	return false
}

func TestKeyThatIsWrittenTwiceIsFound(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var outcomes []bool
	for range 20_000 {
		r := Request{Verb: Txn, Then: randomOperations(random, 2)}
		want := collidesInPairs(r.Then)
		if err := r.Check(); want && !errors.Is(err, ErrDuplicateKey) || !want && err != nil {
			t.Fatalf("%+v: %v, want a duplicate: %t", r.Then, err, want)
		}
		outcomes = append(outcomes, want)
	}
	if !slices.Contains(outcomes, true) || !slices.Contains(outcomes, false) {
		t.Error("all transactions have the same outcome")
	}
}

func TestEveryVerbHasAWholeRow(t *testing.T) {
	for verb, row := range verbs {
		if row.walks == nil || row.allowed == nil || row.run == nil {
			t.Errorf("the row of verb %d lacks a function", verb)
		}
	}
	unknown := Request{Verb: Verb(len(verbs))}
	if unknown.Check() == nil || unknown.Allowed(func(Span, bool, bool) bool { return false }) {
		t.Error("a verb without a row is accepted")
	}
}
