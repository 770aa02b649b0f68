//go:build faults

package vfs

// replaced is what OS returns instead of the machine's file system. Only the integration tests
// build this file.
var replaced FS

// OS returns the file system of the machine, or what ReplaceOS has put in its place.
func OS() FS {
	if replaced != nil {
		return replaced
	}
	return osFS{}
}

// ReplaceOS replaces the file system of the machine. Call it before anything else uses OS.
func ReplaceOS(fs FS) { replaced = fs }
