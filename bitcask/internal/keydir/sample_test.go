package keydir

import (
	"fmt"
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestOverwritesDoNotRaiseTheEstimateOfALog(t *testing.T) {
	const distinct = 200_000
	var s Sample
	for i := range 5 * distinct {
		key := fmt.Appendf(nil, "key:%06d", i%distinct)
		s.Add(xxhash.Sum64(key), key)
	}
	if keys, keyBytes := s.Estimate(); keys < distinct*9/10 || keys > distinct*11/10 || keyBytes != 10*keys {
		t.Errorf("%d keys of 10 bytes are taken for %d keys with %d bytes", distinct, keys, keyBytes)
	}
}
