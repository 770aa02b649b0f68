package vfs

// OrOS returns fsys, or the file system of the machine if fsys is nil.
func OrOS(fsys FS) FS {
	if fsys == nil {
		return OS()
	}
	return fsys
}
