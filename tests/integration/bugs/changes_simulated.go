package main

// checkerChanges measure the checkers of the simulation. Healing, a later write or a lucky moment
// hides most of these bugs from clients.
var checkerChanges = []change{
	// The leader takes a sync to cover what was written while it ran.
	{"sync-covers-later-writes", simulation, `on the disks|same after a crash`, edits{
		{"cluster/internal/saferaft/disklog/log.go", `l.synced = covers`, `l.synced = max(covers, l.written)`},
	}},
	// A node forgets its vote when it restarts.
	{"vote-forgotten", simulation, `vote|one leader`, edits{
		{"cluster/internal/votes/votes.go", `s.stored, err = decodeBallot(value)`, `if s.stored, err = decodeBallot(value); s.stored.voteTerm == s.stored.term {
			s.stored.voteTerm, s.stored.candidate = 0, nil
		}`},
	}},
	// A node that has not applied its log again takes that for a rollback, and gives up its data.
	{"restart-is-set-back", simulation, `keeps its id`, edits{
		{"cluster/heal_watermarks.go", `g.lastApplied().Max(datadir.Watermark{Term: term, Index: index})`, `g.lastApplied().Max(datadir.Watermark{Term: 0 * term, Index: 0 * index})`},
	}},
	// A node that leads again trusts what it knew of the receipts, and runs a write twice.
	{"ledger-survives", simulation, `only once|answers`, edits{
		{"cluster/propose/entry_await.go", `b.overlay = p.newOverlay()`, `old := b.overlay.ledger
			b.overlay = p.newOverlay()
			b.overlay.ledger = old`},
	}},
	// An outage counts against a lease that was renewed.
	{"renewal-deadline-ignored", simulation, `hidden lease`, edits{
		{"internal/command/lease_clock.go", `deadline = max(deadline, renewedUntil(tx, id))`, ``},
	}},
	// A watch that goes on misses its first revision.
	{"watch-skips-first", simulation, `watch`, edits{
		{"internal/api/etcd/deliver.go", `e.revision < w.next`, `e.revision <= w.next`},
	}},
	// Ranges and the sweep of expired keys use the keys from before a snapshot.
	{"stale-order-after-snapshot", simulation, `whole order`, edits{
		{"bitcask/engine/checkpoint_adopt.go", `s.visible.beginOrdersLocked()`, `s.visible.orders.complete.Store(true)`},
	}},
	// A power cut after a merge loses what the merge has copied.
	{"merge-not-synced", simulation, `on the disks`, edits{
		{"bitcask/engine/merge_copy.go", `m.out.File.Sync()`, `error(nil)`},
	}},
	// A key that was merged lives for ever after a restart.
	{"merge-drops-expiry", simulation, `same after a crash|same replicas|expiry`, edits{
		{"bitcask/engine/merge_copy.go", `flags := disk.FlagVersion | `, `r.ExpireAt = 0
	flags := disk.FlagVersion | `},
	}},
	// A field expires by the clock of the node that reads it, and can come back under another
	// leader.
	{"field-expiry-not-logged", simulation, `stays expired`, edits{
		{"internal/command/hash_expire.go", `if h.Died() > 0 && (only == nil`, `if false && (only == nil`},
	}},
	// A read lease outlasts the promises of the voters.
	{"read-lease-from-rounds-end", simulation, `promise kept`, edits{
		{"cluster/internal/confirm/rounds.go", `r.lease.extend(term, lease)`, `r.lease.extend(term, leaseRequest{r.lease.now(), lease.ended})`},
	}},
	// Two voters of the preferred zone pass the leadership to and fro.
	{"preferred-leader-hands-over", simulation, `calm elects nobody`, edits{
		{"cluster/leader_preference.go", `if zone == "" || zone == m.cfg.Zone {`, `if zone == "" {`},
		{"cluster/leader_preference.go", `if !isVoter(server) || !is.well`, `if id == m.self || !isVoter(server) || !is.well`},
	}},
	// Where commits are slow, the lease clock runs ahead, so an outage counts against a lease.
	{"slow-lease-clock-gains", simulation, `dead holder`, edits{
		{"internal/data/leaseclock/leaseclock.go", `min(passed, max(2*onTime-passed, maxTickMillis))`, `max(min(passed, onTime), 4*min(passed, c.Commit))`},
	}},
	// An election waits for the name server.
	{"names-are-not-remembered", simulation, `writes go on`, edits{
		{"internal/sys/network/names.go", `if addrs == nil {`, `if true {`},
	}},
}
