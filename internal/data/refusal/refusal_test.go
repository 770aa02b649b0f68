package refusal

import (
	"errors"
	"fmt"
	"testing"
)

func TestRefusalsOfRelease08KeepTheirCauses(t *testing.T) {
	for text, want := range map[string]Cause{
		"TRYAGAIN not applied: the operation was queued until its time was over":   Slow,
		"TRYAGAIN not applied: the deadline passed while the operation was queued": Slow,
		"TRYAGAIN not applied: timed out enqueuing operation":                      Slow,
		"TRYAGAIN not applied: store entry 7: bitcask: no space left":              NoSpace,
		"TRYAGAIN not applied: the caller gave up while the operation was queued":  Other,
		"CLUSTERDOWN not applied: no leader is known":                              NoLeader,
		"ERR etcdserver: key not found":                                            Etcd,
		"ERR unknown command 'not applied: x is too large: y'":                     Other,
		"MINE not applied: the disks are full":                                     Other,
		"OOM says a script":                                                        Other,
	} {
		if got := Decode(text); got != want {
			t.Errorf("%q has the cause %d, want %d", text, got, want)
		}
	}
}

func TestRelease08RecognizesOurRefusals(t *testing.T) {
	for _, c := range [][2]string{
		{Slow.Text("a"), "the command waited too long: a"},
		{NoSpace.Text("a"), "the disks are full; a"},
		{TooLarge.Text("a*", "b"), "a* is too large: b"},
		{TooManyKeys.Text("a", "b"), "a of keys, have this prefix, b"},
		{Settled.Text(), "this number was settled; send the command with a higher one"},
		{Unordered.Text(), "the node is still sorting its keys, as it does after each start; try again in a few seconds"},
		{NoMemory.Text(), "command not allowed when used memory > 'maxmemory'. Nothing was applied: delete keys, or raise --max-memory"},
	} {
		if c[0] != c[1] {
			t.Errorf("a node sends %q, but earlier releases look for %q", c[0], c[1])
		}
	}
}

func TestRewordedErrorKeepsItsCause(t *testing.T) {
	for _, cause := range []Cause{Slow, NoSpace} {
		err := fmt.Errorf("some step: %w", cause.Wrap(errors.New("quite other words")))
		if text := "TRYAGAIN " + notApplied + Explain(err, err.Error()); Decode(text) != cause {
			t.Errorf("%q has lost the cause %d", text, cause)
		}
	}
}
