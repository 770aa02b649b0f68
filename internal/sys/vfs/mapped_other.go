//go:build !linux

package vfs

import "errors"

// Unmap always fails, because no File is a Mapper here.
func Unmap([]byte) error { return errors.ErrUnsupported }

// AdviseRandom always fails, because no File is a Mapper here.
func AdviseRandom([]byte) error { return errors.ErrUnsupported }

// AskingReads returns false, because Cached does nothing here.
func AskingReads() bool { return false }

// Cached returns 0, because no File is a Mapper here.
func Cached(File, []byte, int64, uint32) (pages uint32) { return 0 }

// PageBytes is a divisor of every system's page size.
const PageBytes = 4 << 10
