package offheap

import (
	"fmt"
	"unsafe"
)

// NewArray returns n zero elements in a mapping of their own, of any size. T must contain no
// pointers. Nothing may use the elements after free.
func NewArray[T any](n int) (elements []T, free func(), err error) {
	size := n * int(unsafe.Sizeof(*new(T)))
	if size < 64<<10 { // not worth a mapping
		return make([]T, n), func() {}, nil
	}
	mem, err := mapMemory(size)
	if err != nil {
		return nil, nil, fmt.Errorf("offheap: allocate %d bytes: %w", size, err)
	}
	populate(mem)
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(mem))), n), func() { unmapMemory(mem) }, nil
}
