package workload

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// history is what clients did and what they were told, by group of keys. A write that was
// definitely not applied is not in it: if it still has an effect, somebody reads a value that
// nobody wrote, and the check fails.
type history struct {
	mu     sync.Mutex
	groups map[string][]porcupine.Operation
	wrong  []error // answers that are wrong in any order of the operations
}

func newHistory() *history { return &history{groups: make(map[string][]porcupine.Operation)} }

func (h *history) add(group string, client int, in opInput, out any) {
	op := porcupine.Operation{ClientId: client, Input: in, Output: shortened(out), Call: in.call, Return: in.ret}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.groups[group] = append(h.groups[group], op)
}

func (h *history) refute(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.wrong) < 20 {
		h.wrong = append(h.wrong, err)
	}
}

// take returns everything and starts a new history.
func (h *history) take() (groups map[string][]porcupine.Operation, wrong []error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	groups, wrong = h.groups, h.wrong
	h.groups, h.wrong = make(map[string][]porcupine.Operation), nil
	return groups, wrong
}

// checkTime limits the search for one group. A search that takes longer fails the test. Each
// unknown write doubles the search, so the clients change to new groups after each epoch.
const checkTime = time.Minute

// checkGroup looks for one order of all operations of a group that explains every answer. If there
// is none, it writes the evidence to files and returns an error.
func checkGroup(s semantics, group string, ops []porcupine.Operation) error {
	switch porcupine.CheckOperationsTimeout(s.model(), ops, checkTime) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		path, err := writeHistory(group, ops)
		return errors.Join(fmt.Errorf("%s: the check of %d operations, %d of them of unknown outcome, did not end within %v; see %s",
			group, len(ops), countOpen(ops), checkTime, path), err)
	}
	path, err := writeEvidence(s, group, ops)
	if err != nil {
		path = fmt.Sprintf("(not written: %v)", err)
	}
	return fmt.Errorf("%s: no order of its %d operations explains every answer; see %s", group, len(ops), path)
}

func countOpen(ops []porcupine.Operation) (n int) {
	for _, op := range ops {
		if op.Output == (outcomeless{}) {
			n++
		}
	}
	return n
}

// ArtifactsDir returns where evidence and reports stay after the test: $RAFTCASK_ARTIFACTS, or
// $TMPDIR/raftcask-chaos.
func ArtifactsDir() (string, error) {
	dir := os.Getenv("RAFTCASK_ARTIFACTS")
	if dir == "" {
		dir = filepath.Join(os.TempDir(), "raftcask-chaos")
	}
	return dir, os.MkdirAll(dir, 0o755)
}

// writeHistory writes a history as text.
func writeHistory(group string, ops []porcupine.Operation) (path string, err error) {
	dir, err := ArtifactsDir()
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, fmt.Sprintf("%s-%s.jsonl", time.Now().Format("20060102-150405"), group))
	return path, os.WriteFile(path, historyText(ops), 0o644)
}

// writeEvidence writes the picture that porcupine draws of a history, and the history itself beside
// it.
func writeEvidence(s semantics, group string, ops []porcupine.Operation) (path string, err error) {
	path, err = writeHistory(group, ops)
	if err != nil {
		return "", err
	}
	path = strings.TrimSuffix(path, ".jsonl") + ".html"
	model := s.model()
	_, info := porcupine.CheckOperationsVerbose(model, inLanes(ops), checkTime)
	return path, porcupine.VisualizePath(model, info, path)
}

// inLanes prepares operations for the picture, in which a client has one operation at a time. An
// operation that overlaps an earlier one of its client gets a lane of its own.
func inLanes(ops []porcupine.Operation) []porcupine.Operation {
	ops = slices.Clone(ops)
	slices.SortStableFunc(ops, func(a, b porcupine.Operation) int { return int(min(max(a.Call-b.Call, -1), 1)) })
	free := map[int]int64{} // when the last operation of each client returned
	next := 0
	for _, op := range ops {
		next = max(next, op.ClientId+1)
	}
	for i := range ops {
		if last, busy := free[ops[i].ClientId]; busy && last >= ops[i].Call {
			ops[i].ClientId = next
			next++
		}
		free[ops[i].ClientId] = ops[i].Return
	}
	return ops
}

// historyText returns the operations as JSON, one a line, in the order of their calls.
func historyText(ops []porcupine.Operation) []byte {
	ops = slices.Clone(ops)
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return int(min(max(a.Call-b.Call, -1), 1)) })
	var text []byte
	for _, op := range ops {
		in := as[opInput](op.Input)
		line, err := json.Marshal(map[string]any{
			"client": op.ClientId, "call": time.Duration(op.Call).String(), "return": time.Duration(op.Return).String(),
			"args": in.args, "out": op.Output, "unknown": op.Output == (outcomeless{}),
		})
		if err != nil {
			line = fmt.Appendf(nil, "%q", err.Error())
		}
		text = append(append(text, line...), '\n')
	}
	return text
}

// checker checks histories while the traffic goes on, one group after another.
type checker struct {
	semantics
	wg sync.WaitGroup

	mu         sync.Mutex
	operations int
	violations []error
}

// begin waits for the checks that it began before, and then checks these groups in the background.
func (c *checker) begin(groups map[string][]porcupine.Operation, wrong []error) {
	c.wg.Wait()
	c.violations = append(c.violations, wrong...)
	c.wg.Go(func() {
		for group, ops := range groups {
			err := checkGroup(c.semantics, group, ops)
			c.mu.Lock()
			c.operations += len(ops)
			if err != nil {
				c.violations = append(c.violations, err)
			}
			c.mu.Unlock()
		}
	})
}

// result waits for the checks that were begun.
func (c *checker) result() (operations int, violations []error) {
	c.wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.operations, c.violations
}
