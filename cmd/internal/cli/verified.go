package cli

// NotVerified begins the summary of a verify that has failed. The number of equal keys follows.
func NotVerified(addr string) string { return "not verified through " + addr + "; identical:" }
