package keydir

// sampleShare is how many keys each one in a Sample stands for.
const sampleShare = 256

// Sample estimates the arguments of Expect for records that are read twice. A count of the records
// would be far too high for a log of overwrites. The zero value is empty.
type Sample struct {
	lengths map[uint64]int // by hash
}

// Add gets each key with its Hash.
func (s *Sample) Add(hash uint64, key []byte) {
	if hash%sampleShare != 0 {
		return
	}
	if s.lengths == nil {
		s.lengths = map[uint64]int{}
	}
	s.lengths[hash] = len(key)
}

// Estimate returns about how many distinct keys there were, and their total length.
func (s *Sample) Estimate() (keys, keyBytes int) {
	for _, length := range s.lengths {
		keyBytes += length * sampleShare
	}
	return len(s.lengths) * sampleShare, keyBytes
}
