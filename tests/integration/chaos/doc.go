// Package chaos breaks a running cluster at random while clients send commands of every kind. Then
// it looks for wrong answers.
//
//	go test ./tests/integration/chaos   # 25 seconds, and each fault once
//	make chaos CHAOS=10m                # longer, with more faults, and in containers
//	make chaos CHAOS_FLAGS=--read-lease # the same with read leases
//	make chaos CHAOS_TRIP=40ms          # the same with nodes that are far apart
//
// TestChaos (processes that talk through package netfault), TestChaosFullDisks and
// TestChaosContainers (containers whose networks are disconnected) share one procedure
// (chaos_test.go). It gets a fleet of nodes and a list of faults (fleet_test.go). Each fault
// happens once, and then random faults overlap. All choices come from one printed seed. The faults
// are those of processes (faults_test.go), of disks, power and clocks (machinefaults_test.go), of
// load (loadfaults_test.go), of membership (spares_test.go) and of ports (refusals_test.go).
//
// With an odd seed, the cluster follows the production checklist: its clients use TLS, and log in
// as a restricted user. With an even seed it is bare.
//
// Meanwhile package workload sends traffic and checks the answers, with a checkpoint every minute.
// Its workers must get each job of protected queues, twice only after a failure (workers_test.go).
// A run also fails if a term had two leaders, if there was too little traffic of one kind, or if
// clients were not served soon after a fault had ended. To add a fault, append to the fleet's list.
//
// A report (report_test.go) is printed and written to a file. The tests use the environment
// variables of package harness, and three more:
//
//	RAFTCASK_CHAOS_FLAGS  further flags for every node
//	RAFTCASK_CHAOS_TRIP   a round trip between the nodes that are processes, beside all faults
//	RAFTCASK_ARTIFACTS    where reports and evidence go (default: $TMPDIR/raftcask-chaos)
package chaos
