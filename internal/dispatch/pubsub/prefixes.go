package pubsub

import "slices"

// prefixIndex finds the values whose prefix begins a name, with one lookup for each length of a
// prefix. The zero value is empty.
type prefixIndex[T comparable] struct {
	byPrefix map[string][]T
	lengths  []int       // of the prefixes, ascending
	ofLength map[int]int // how many prefixes have a length
}

func (x *prefixIndex[T]) add(prefix string, v T) {
	if x.byPrefix == nil {
		x.byPrefix, x.ofLength = map[string][]T{}, map[int]int{}
	}
	if x.byPrefix[prefix] = append(x.byPrefix[prefix], v); len(x.byPrefix[prefix]) > 1 {
		return
	}
	x.ofLength[len(prefix)]++
	if i, found := slices.BinarySearch(x.lengths, len(prefix)); !found {
		x.lengths = slices.Insert(x.lengths, i, len(prefix))
	}
}

// remove undoes one add.
func (x *prefixIndex[T]) remove(prefix string, v T) {
	if x.byPrefix[prefix] = without(x.byPrefix[prefix], v); len(x.byPrefix[prefix]) > 0 {
		return
	}
	delete(x.byPrefix, prefix)
	if x.ofLength[len(prefix)]--; x.ofLength[len(prefix)] == 0 {
		delete(x.ofLength, len(prefix))
		x.lengths = without(x.lengths, len(prefix))
	}
}

// each calls fn for the values whose prefix begins the name.
func (x *prefixIndex[T]) each(name []byte, fn func(T)) {
	for _, n := range x.lengths {
		if n > len(name) {
			return
		}
		for _, v := range x.byPrefix[string(name[:n])] {
			fn(v)
		}
	}
}

// without removes a value that the list has.
func without[T comparable](list []T, v T) []T {
	i := slices.Index(list, v)
	return slices.Delete(list, i, i+1)
}
