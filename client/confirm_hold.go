package client

// A batch returns only with its last answer, which may come long after its first job. Until then
// that job must not return to its list, or it would run twice. It must not be confirmed either,
// because the program may die first. So the client asks for the job's receipt again and again, which
// renews its delivery.

import (
	"context"
	"slices"
	"sync"
	"time"
)

// holdEvery is the time between two such renewals. A job returns after about 5 s without one.
const holdEvery = time.Second

// heldJobs renews the jobs that a batch has taken so far.
type heldJobs struct {
	core *core
	ctx  context.Context // It ends with the batch.

	mu       sync.Mutex
	renewals []request
}

// holdJobs makes the operation renew its jobs until endPop.
func (o *operation) holdJobs() {
	ctx, cancel := context.WithCancel(o.core.ctx)
	o.held = &heldJobs{core: o.core, ctx: ctx}
	o.pop.cleanup = append(o.pop.cleanup, cancel)
}

// note begins to renew the job in an outcome, if there is one. It does nothing if h is nil.
func (h *heldJobs) note(r *request, o *outcome) {
	if h == nil || !r.mayNeedConfirmation() || !o.hasJob() {
		return
	}
	renewal := r.slot.settlement()
	renewal.repeatable = true
	renewal.confirms = true
	h.mu.Lock()
	defer h.mu.Unlock()
	h.renewals = append(h.renewals, renewal)
	if len(h.renewals) == 1 {
		h.core.start(h.renew)
	}
}

// renew runs until the batch ends. A renewal that arrives after the confirmation changes nothing.
func (h *heldJobs) renew() {
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-time.After(holdEvery):
		}
		h.mu.Lock()
		renewals := slices.Clone(h.renewals)
		h.mu.Unlock()
		o := h.core.operate(h.ctx)
		o.run(renewals, make([]outcome, len(renewals)))
		o.end()
	}
}
