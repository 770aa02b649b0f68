package propose

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
)

func TestSmallWriteEntersAFullQueueAndGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queueBytes, bulkBytes = 64 << 20, 256<<10 - effectOverhead
		p, r := testProposer(t, func(o *Options) { o.QueueBytes, o.EntryBytes = queueBytes, 512<<10 })
		r.setHold(true)
		results := []chan error{r.fly(p, put("first", "x"))}
		var order []string
		propose := func(name string, bytes int64) chan error {
			defer synctest.Wait()
			return doSized(p, 1, bytes, func(*Tx, int) { order = append(order, name) })
		}
		for i := range queueBytes / (256 << 10) {
			results = append(results, propose(fmt.Sprint(i), bulkBytes))
		}
		if err := <-propose("too much", bulkBytes); !errors.Is(err, ErrOverloaded) {
			t.Errorf("the queue is not full: %v", err)
		}
		results = append(results, propose("small", 100))
		r.setHold(false)
		r.release(nil)
		for _, result := range results {
			if err := <-result; err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(order[:3], []string{"small", "0", "1"}) {
			t.Errorf("the order begins with %v", order[:3])
		}
	})
}
