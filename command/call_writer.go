package command

// A client with CLIENT TRACKING NOLOOP must not hear of its own writes. Its node learns of all
// writes from the log, so the log must say which ones are that client's (note.Writer).

import "encoding/binary"

// WrittenBy returns the call with a number that stands for its client; 0 stands for nobody. The
// cluster must have feature level 1.
func (c Call) WrittenBy(writer uint64) Call {
	if c.Spec.Class == Write {
		c.writer = writer
	}
	return c
}

// runAsWriter is Run for a call with a writer.
func (c *Call) runAsWriter(tx Tx, scripts Interpreter) Reply {
	if marker, ok := as[interface{ SetWriter(writer uint64) }](tx); ok {
		marker.SetWriter(c.writer)
		defer marker.SetWriter(0)
	}
	inner := c.WrittenBy(0)
	return inner.Run(tx, scripts)
}

// writerMark begins the name of a call that has a writer, between nodes and in a transaction. The
// writer follows in 8 bytes. Lower marks are those of tickets and databases.
const writerMark = 0x10

// sentName returns the name of a call together with its writer and its database.
func (c *Call) sentName() []byte {
	if c.writer == 0 {
		return c.nameWithDatabase()
	}
	return append(binary.BigEndian.AppendUint64([]byte{writerMark}, c.writer), c.nameWithDatabase()...)
}

// cutWriter takes the writer from a name that sentName has made. It does not modify args.
func cutWriter(args [][]byte) (writer uint64, rest [][]byte) {
	if name := args[0]; len(name) > 9 && name[0] == writerMark {
		return binary.BigEndian.Uint64(name[1:]), append([][]byte{name[9:]}, args[1:]...)
	}
	return 0, args
}
