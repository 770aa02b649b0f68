package describe

import "testing"

func TestInfoComputesOnlyTheSectionsThatAreAskedFor(t *testing.T) {
	for section, want := range map[string]string{"keyspace": "k", "default": "sk", "all": "sck", "none": ""} {
		computed := ""
		lines := func(name string) func() []Param {
			return func() []Param {
				computed += name
				return nil
			}
		}
		Info([][]byte{[]byte("INFO"), []byte(section)}, []Section{
			{Title: "Server", Lines: lines("s")}, {Title: "Commandstats", Lines: lines("c"), OnDemand: true}, {Title: "Keyspace", Lines: lines("k")},
		})
		if computed != want {
			t.Errorf("INFO %s has computed %q, want %q", section, computed, want)
		}
	}
}
