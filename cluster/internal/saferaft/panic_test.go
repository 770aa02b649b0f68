package saferaft

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
)

func TestPanicOverALackOfMemoryWipesNoNode(t *testing.T) {
	if err := WithoutPanic(func() error { panic(fmt.Errorf("read: %w", syscall.ENOMEM)) }); !errors.Is(err, syscall.ENOMEM) || errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("a lack of memory gives %v", err)
	}
	if err := WithoutPanic(func() error { panic("invalid page type") }); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("an invalid page gives %v", err)
	}
}
