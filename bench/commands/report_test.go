package main

import (
	"strings"
	"testing"
)

// rowOf returns a row whose peer takes 1 µs.
func rowOf(name string, small, large float64) row {
	return row{
		name: name, sizes: sizes{small: 10, large: 1000, unit: "keys"},
		small: [roles]cost{ours: {micros: small}, peer: {micros: 1}},
		large: [roles]cost{ours: {micros: large, loggedBytes: 88}, peer: {micros: 1}},
	}
}

func wantInOrder(t *testing.T, page string, parts ...string) {
	t.Helper()
	rest := page
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("%q is missing, or comes too early, in\n%s", part, page)
		}
	}
}

func TestReportBeginsWithTheWorstRowThatHasATarget(t *testing.T) {
	rows := []row{rowOf("GET", 2, 3), rowOf("RENAME", 3, 900), rowOf("SET", 40, 6), rowOf("TTL", 1, 1), rowOf("DEL", 4, 7)}
	rows[1].exempt = true
	var page report
	page.summary(rows)
	page.comparison("Commands", "Redis", rows)
	wantInOrder(t, page.String(),
		"SET | **40.00** | 30.0 | missed |", "large keys | **6.00** | 5.0 | missed |", "small keys | **3.00** | 3.5 | met |", "5 rows beside Redis, 1 miss",
		"| RENAME | 10, 1000 keys | 3.0 | 1.0 | 3.0 | 0 | 900.0 | 1.0 | 900.0 | 88 | 300.0 |", "| SET |", "| DEL |", "| GET |", "| TTL |")
}

func TestRowOfAllDataMayGrowWithIt(t *testing.T) {
	var page report
	page.growth("Calls", []row{rowOf("list of all", 1, 150), rowOf("get", 1, 2), rowOf("export of all", 1, 900)})
	wantInOrder(t, page.String(), "| export of all |", "| get |", "| list of all |")
}
