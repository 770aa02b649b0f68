package main

// focusedChanges are for the runs of the simulation that have a focus. Each needs a rare command or
// request at a rare moment, or leaves no wrong answer behind.
var focusedChanges = []change{
	// A node that returns with an abandoned history stops the majority.
	{"last-copy-stops-the-majority", simulation, `another history`, edits{
		{"cluster/internal/watermark/watermark.go", `other.Time < e.Time`, `false`},
		{"cluster/internal/triage/triage.go", ` && m.Fault != datadir.LastCopy }`, ` }`},
	}},
	// The last bit of a piece of a long bitmap cannot be cleared.
	{"last-bit-stays", simulation, `commands|answers`, edits{
		{"internal/data/tree/pieces.go", `if found || !allZero(piece) {`, `if found && allZero(old) || !allZero(piece) {`},
	}},
	// A full memory refuses overwrites too.
	{"overwrite-is-growth", simulation, `refusals`, edits{
		{"cluster/propose/tx_memory.go", `if g.bytes <= 0 || d.unrefusable() {`, `if d.addsData && g.bytes == 0 && m.room <= 0 && !d.unrefusable() {
			return ErrNoMemory
		}
		if g.bytes <= 0 || d.unrefusable() {`},
	}},
	// A write that gives up at a follower's gate stays in the line, and later takes room for ever.
	{"gate-keeps-ghosts", simulation, `rest|refusals`, edits{
		{"internal/sys/flow/gate.go", `p.lane.waiting.Remove(place)`, `_ = place`},
	}},
	// A sealed segment gets its hint before it is committed, so a start applies its last entries.
	{"hint-before-commit", simulation, `restart applies only commits|same replicas|same after a crash`, edits{
		{"bitcask/engine/merge_hints.go", `!s.log.committed(seg)`, `seg.active.Load()`},
	}},
	// The receipt of a forwarded pipeline has OK for a command that a limit has refused.
	{"receipt-hides-refusal", simulation, `commands|answers|refusals`, edits{
		{"cluster/propose/queue_request.go", `tx.tellObserver(r.evaluated, result.refusal)`, `tx.tellObserver(r.evaluated, tx.op.refusal)`},
	}},
	// The sweep drops a deletion at the revision of the compaction, which a watch must still get.
	{"sweep-drops-last-deletion", simulation, `etcd events`, edits{
		{"internal/data/mvcc/history.go", `v.deleted() && v.Mod < s.Compacted`, `v.deleted() && v.Mod <= s.Compacted`},
	}},
	// Watches of one span share their events, although they begin at different revisions.
	{"watches-share-start", simulation, `etcd events`, edits{
		{"internal/api/etcd/deliver.go", `max(o.next, r.from) == max(w.next, r.from) && `, ``},
	}},
	// A blocking command of a client with NOLOOP calls itself until the node ends.
	{"noloop-waiter-recurses", simulation, `no panic`, edits{
		{"internal/command/call_writer.go", `inner.writer = 0`, `inner = c.WrittenBy(0)`},
	}},
	// A job counts as delivered once its reply is rendered, so a broken connection loses it.
	{"delivery-confirmed-unsent", simulation, `job arrives`, edits{
		{"internal/dispatch/redeliver/conn.go", `= rendered, position,`, `= delivered, position,`},
	}},
	// Only the next pop confirms a job, and nothing renews it, so a long job runs twice.
	{"delivery-ignores-long-jobs", simulation, `job comes once`, edits{
		{"internal/dispatch/redeliver/job.go", `j.held >= needed`, `needed < 0`},
		{"internal/dispatch/redeliver/job.go", `j.arrived() || now.Sub`, `!j.arrived() && now.Sub`},
	}},
	// A node is removed before it has confirmed its deliveries, so their jobs run twice.
	{"removal-repeats-jobs", simulation, `job comes once`, edits{
		{"cluster/control_answers.go", `a.OK = n.cfg.Host.Drain != nil`, `a.OK = false`},
	}},
	// The renewal of a delivery stays for ever.
	{"delivery-keeps-renewal", simulation, `delivery ends`, edits{
		{"internal/command/list_delivery.go", `must(tx.Delete(id.RenewalKey()))`, ``},
	}},
	// RQ 2 with one queue loses a job whose reply is lost.
	{"rq-move-is-no-pop", simulation, `job arrives`, edits{
		{"internal/command/list.go", `if joblib.IsRQMove(source, destination) {`, `if joblib.IsRQMove(source, source) {`},
	}},
	// RQ marks a job as failed that has returned and finished.
	{"rq-keeps-its-traces", simulation, `delivery ends`, edits{
		{"internal/command/list_delivery_return.go", `removeRQTraces(tx, record.List, element)`, `_ = element`},
	}},
}
