//go:build !linux

package vfs

import "errors"

// Unmap always fails, because no File is a Mapper here.
func Unmap([]byte) error { return errors.ErrUnsupported }

// AdviseRandom always fails, because no File is a Mapper here.
func AdviseRandom([]byte) error { return errors.ErrUnsupported }

// BlocksRead returns 0, because nobody needs it without maps.
func BlocksRead() int64 { return 0 }

// PageBytes is a divisor of every system's page size.
const PageBytes = 4 << 10
