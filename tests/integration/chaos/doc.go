// Package chaos breaks a running cluster at random while clients send commands of every kind. Then
// it looks for wrong answers.
//
//	go test ./tests/integration/chaos   # 25 seconds, and each fault once
//	make chaos CHAOS=10m                # longer, with more faults, and in containers
//	make chaos CHAOS_FLAGS=--read-lease # the same with read leases
//
// TestChaos (processes that talk through package netfault), TestChaosFullDisks and
// TestChaosContainers (containers whose networks are disconnected) share one procedure
// (chaos_test.go). It gets a fleet of nodes and a list of faults (fleet_test.go). Each fault
// happens once, and then random faults overlap. All choices come from one printed seed. The faults
// are those of processes (faults_test.go), of disks, power and clocks (machinefaults_test.go), of
// load (loadfaults_test.go), of membership (spares_test.go) and of ports (refusals_test.go).
//
// Meanwhile traffic (traffic_test.go) of several kinds (kinds_test.go) goes through two sorts of
// clients (callers_test.go). Some of it is stale reads (stalereads_test.go). Every minute the
// clients pause for checks. The replicas must have equal digests at the same entry, and no term may
// have had two leaders (replicas_test.go). Every key is read through every node, and keys of
// earlier minutes must have kept their values (settled_test.go). The tool porcupine checks the
// histories (histories_test.go) against the meaning of the commands (semantics_test.go). A run
// fails if there was too little traffic of one kind, or if clients were not served soon after a
// fault had ended. checkers_test.go gives each checker wrong histories, which it must refuse. To
// add a fault, append to the fleet's list; to add traffic, append to kinds.
//
// Three stories (stories_test.go) have checkers of their own: watchers and subscribers get exactly
// the committed writes (events_test.go), no two leases hold one key (leases_test.go), and no job is
// lost or taken twice (jobs_test.go). Some registers are used over HTTP (httpcaller_test.go).
//
// A report (report_test.go) is printed and written to a file. If no order explains a history, its
// text and a picture of it are written to files, too. The tests use the environment variables of
// package harness, and two more:
//
//	RAFTCASK_CHAOS_FLAGS  further flags for every node
//	RAFTCASK_ARTIFACTS    where reports and evidence go (default: $TMPDIR/raftcask-chaos)
package chaos
