// Package goruntime makes Go's runtime repeat itself in a testing/synctest bubble.
//
// Overlay derives changed copies of a few files from the installed Go, for go build -overlay. No
// file of Go's is kept here, and only the simulation is built with them. In such a program:
//
//   - A seed decides which goroutine of the bubble runs next, which case a select takes, the order
//     of maps and timers, and all of math/rand. A goroutine runs until it waits.
//   - The bubble's time passes while a goroutine waits for a mutex, or selects a global channel.
//   - Each goroutine has an owner, whose goroutines can be frozen or killed together.
//
// The program must run with GOMAXPROCS=1 and GOGC=off, and collect garbage only while the bubble is
// at rest. In a program that was built without the overlay, the functions here do nothing.
package goruntime

// Owner is a simulated process. Goroutines and timers inherit it from the goroutine that makes
// them.
type Owner uint16

// Simulation owns the goroutines that belong to no simulated process.
const Simulation Owner = 0

// State says whether the goroutines of an owner run.
type State uint8

// The states of an owner. The changed runtime knows these numbers.
const (
	Running State = iota
	Frozen        // as after SIGSTOP
	Dead          // never runs again
)

// linked has the functions of the changed runtime. A file of the overlay sets them.
var linked struct {
	seed func(uint64)
	own  func(uint16) uint16
	set  func(uint16, uint8)
}

// Exact reports whether the program was built with the overlay.
func Exact() bool { return linked.seed != nil }

// Seed sets the source of the runtime's choices.
func Seed(seed uint64) {
	if Exact() {
		linked.seed(seed)
	}
}

// Go starts a goroutine of this owner.
func (o Owner) Go(run func()) {
	if Exact() {
		before := linked.own(uint16(o))
		defer linked.own(before)
	}
	go run()
}

// Set changes the state. The calling goroutine goes on until it waits, even if o is its owner.
func (o Owner) Set(s State) {
	if Exact() {
		linked.set(uint16(o), uint8(s))
	}
}
