package command

// Timing says who limits the time of a command.
type Timing uint8

// The timings.
const (
	Untimed Timing = iota // Spend never ends the command
	Short                 // other writes wait; after a few milliseconds, it is evaluated again as Long
	Long                  // it runs beside other writes, up to a limit of many seconds
)

// spendBytes are read, copied or compared in one step.
const spendBytes = 16 << 10

// spend counts one step that handles n bytes. It may end the command.
func spend(tx Tx, n int) { spendSteps(tx, 1+n/spendBytes) }

// spendSteps is Spend, and ends the command if it must. A command calls it before work that cannot
// be interrupted.
func spendSteps(tx Tx, steps int) {
	if tx.Spend(steps) {
		panic(*refuse("the command was interrupted"))
	}
}
