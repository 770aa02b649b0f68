package vfs

// Mapper is a File whose bytes can be read as memory. Only files of OS on 64-bit Linux support
// that, and files of Faulty that wrap them. Other files are not Mappers, or their Map returns
// errors.ErrUnsupported.
//
// The map immediately shows what WriteAt writes. It may be longer than the file, so that the file
// can grow. Reading the map beyond the end of the file, or where the disk is damaged, causes
// SIGBUS, so use debug.SetPanicOnFault. Call Unmap before you close the file.
type Mapper interface {
	Map(sizeBytes int) ([]byte, error)
}

// WriteBacker is a File that can start to write the pages between two offsets to the disk, without
// waiting for the end. WriteBack guarantees nothing, but shortens the next Sync.
// errors.ErrUnsupported means that the system cannot do it. Treat any other error like an error of
// Sync: the next Sync may not report it again.
type WriteBacker interface {
	WriteBack(from, to int64) error
}
