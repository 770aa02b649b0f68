package command

import "time"

// blocks is the option of a command that can wait for its keys, such as BLPOP. The row's Run never
// waits: it answers nil if there is nothing.
type blocks struct {
	// timeout returns how long the call may wait; 0 is for ever. It returns false for a call that
	// does not wait. If it ends with panic(reply), Run must end with the same reply.
	timeout func(args [][]byte) (d time.Duration, ok bool)
	// ready returns how many such calls the key args[i] could serve now. It only reads. If it ends
	// with panic(reply), Run is tried. Only commands of class Write need it.
	ready func(tx Tx, args [][]byte, i int) int
	// line, if set, tells apart the calls that wait for one key but do not compete.
	line func(args [][]byte) []byte
	// pin, if set, runs once, and returns the arguments for all attempts. It only reads.
	pin func(tx Tx, args [][]byte) [][]byte
}

func (b blocks) apply(s *Spec) { s.blocks = &b }
