package command

// WithQueued returns a transaction with other calls in place of those that Queued returns. Its
// watched keys and its ticket stay.
func (c Call) WithQueued(calls []Call) Call {
	if watched, _, err := parseTransaction(c.Args); err == nil { // otherwise Run reports the error
		c.Args = TransactionCall(watched, calls).Args
	}
	return c
}
