package main

import (
	"testing"
	"time"
)

func TestOverlapsGapsAndLossesAreCountedDuringTheObservation(t *testing.T) {
	for output, want := range map[string]count{
		"1 a got\n2 a lost\n3 a got\n200 a lost":               {},
		"1 a got\n50 a lost\n30 a got\n40 b got":               {twoHolders: 20, lost: true},
		"1 a got\n30 a got":                                    {twoHolders: 70},
		"15 a got\n20 a finished\n40 a acquire: EOF\n60 a got": {gap: 40},
		"1 a got\n2 a finished":                                {gap: 90},
	} {
		if c := countBetween(parseEvents(output)["a"], time.Unix(0, 10), time.Unix(0, 100)); c != want {
			t.Errorf("%q: got %+v, want %+v", output, c, want)
		}
	}
}
