package command

// A client with CLIENT TRACKING NOLOOP must not hear of its own writes. Its node learns of all
// writes from the log, so the log must say which ones are that client's (note.Writer).

// WrittenBy returns the call with a number that stands for its client; 0 stands for nobody.
func (c Call) WrittenBy(writer uint64) Call {
	if c.Spec.Class == Write {
		c.writer = writer
	}
	return c
}

// runAsWriter is Run for a call with a writer.
func (c *Call) runAsWriter(tx Tx, scripts Interpreter) Reply {
	tx.SetWriter(c.writer)
	defer tx.SetWriter(0)
	inner := *c
	inner.writer = 0 // WrittenBy would leave that of a read, such as the probe of a waiting pop
	return inner.Run(tx, scripts)
}
