package command

// All other writes wait while the leader evaluates one. The arguments of a command on collections
// do not show how long that takes: LREM may walk a list of any length, and SORT may read one large
// value for each of a million members. This file limits that work.

const (
	// maxExaminedBytes takes a few seconds. By then the client has been told UNKNOWN anyway.
	maxExaminedBytes = 1 << 30
	// lookupBytes is the time that it takes to find a record, in bytes that could be read.
	lookupBytes = 256
)

// meter is a Tx that ends its command when that has examined too much. Commands on collections read
// all that they need before they save, so such a command has no effect.
type meter struct {
	Tx
	examined int
}

// metered returns a meter if the command works on collections and may hold up writes. Otherwise it
// returns tx.
func (s *Spec) metered(tx Tx) Tx {
	switch s.Group {
	case "list", "hash", "set", "sorted-set", "geo", "stream":
	default:
		if !s.Is(fillsPatterns) {
			return tx
		}
	}
	if s.Class != Write {
		if _, bounded := as[*Bounded](tx); !bounded {
			return tx
		}
	}
	return &meter{Tx: tx}
}

func (m *meter) Unwrap() Tx { return m.Tx }

func (m *meter) Get(key []byte) ([]byte, Meta, bool, error) {
	value, meta, found, err := m.Tx.Get(key)
	m.add(lookupBytes + len(value))
	return value, meta, found, err
}

// meterOf returns nil if the command has no meter.
func meterOf(tx Tx) *meter {
	m, _ := as[*meter](tx)
	return m
}

// add counts n bytes that the command has read, copied or compared. m may be nil.
func (m *meter) add(n int) {
	if m == nil {
		return
	}
	if m.examined += n; m.examined > maxExaminedBytes {
		panic(*refuse("the command would hold up other writes to examine more than %d bytes", maxExaminedBytes))
	}
}
