package resp

import (
	"fmt"
	"strings"
	"testing"
)

func TestTooManyKeysToWaitForOrPrefixesToTrackAreRefused(t *testing.T) {
	c := dial(t, start(t, Config{}, newFakeWithScripts()))
	var keys strings.Builder
	for i := range 16_384 {
		fmt.Fprint(&keys, " ", i)
	}
	c.ask("BLPOP k"+keys.String()+" 0.001", "-ERR not applied: a command may wait for at most 16384 keys\r\n")
	c.ask("BLPOP"+keys.String()+" 0.001", "*-1\r\n")

	var prefixes strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&prefixes, " PREFIX %04d", i)
	}
	c.ask("CLIENT TRACKING ON BCAST PREFIX x"+prefixes.String(), "-ERR too many prefixes for one connection, the limit is 1000\r\n")
}
