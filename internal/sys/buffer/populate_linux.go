package buffer

import "golang.org/x/sys/unix"

func populate(b []byte) {
	_ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) // an error does no harm: the first write takes longer
}
