// Package integration tests raftcask from outside: real processes on loopback, killed with SIGKILL,
// stopped, paused and started again, and asked through the ports and commands that a user has.
//
//	go test ./tests/integration/...                    # everything, about five minutes on two cores
//	go test ./tests/integration -short                 # the scenarios in main_test.go
//	go test ./tests/integration -run TestRealData -v   # one promise
//	make chaos                                         # random faults, for as long as CHAOS says
//	make bugs                                          # turns safeguards off: a test must fail
//
// Each file holds the scenarios of one promise. BUGS.md lists the bugs of other systems that these
// scenarios cover. Package harness starts the nodes and breaks their machines and network; its
// comment lists the environment variables. Package chaos breaks a cluster at random while clients
// send commands of every kind, and checks their histories.
package integration
