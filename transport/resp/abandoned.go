package resp

import "time"

// freezeWatch has nothing left to do: the dispatcher watches for freezes.
type freezeWatch struct{ started time.Time }

func (*freezeWatch) begin() {}
func (*freezeWatch) tick()  {}
