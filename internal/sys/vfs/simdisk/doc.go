// Package simdisk has simulated disks behind vfs.FS. Only tests import it.
//
//   - Mem keeps everything in memory and knows what a power loss may take: see Mem.CrashClone.
//   - Faulty wraps another file system. A hook can make any operation fail, before or after it took
//     effect.
//
// Both are safe for concurrent use. No goroutines are started here.
package simdisk
