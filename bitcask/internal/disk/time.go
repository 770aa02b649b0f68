package disk

// LeaderTime returns the time in the header of a valid batch, in ms since 1970.
func LeaderTime(data []byte) int64 { return batchTime(data) }
