// Package foresight lets a transaction or a script tell the leader's Tx what is to come.
package foresight

// Keys is the largest number of keys for Prefetch.
const Keys = 16

// Planner prepares for the commands of a transaction or a script.
type Planner interface {
	// NoteWidth tells that they have so many arguments.
	NoteWidth(args int)
	// Prefetch tells that these keys will be read next. It changes nothing.
	Prefetch(keys [][]byte)
}

// Holder lets Of find the Planner of a Tx that embeds it. It has no exported method, so it adds
// nothing to a released type.
type Holder struct{ held Planner }

// Hold returns the Holder of a Planner.
func Hold(p Planner) Holder { return Holder{p} }

func (h Holder) heldPlanner() Planner { return h.held }

// Carrier is a Tx that embeds a Holder.
type Carrier interface{ heldPlanner() Planner }

// Of returns the Planner of a Tx, or nil.
func Of(tx Carrier) Planner {
	if tx == nil {
		return nil
	}
	return tx.heldPlanner()
}
