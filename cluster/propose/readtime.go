package propose

// NewReadTxFrom is NewReadTx for a read whose time must not be earlier than now, in milliseconds of
// the cluster's clock.
func NewReadTxFrom(store Engine, now int64) *ReadTx {
	tx := NewReadTx(store)
	tx.now = max(tx.now, now)
	return tx
}
