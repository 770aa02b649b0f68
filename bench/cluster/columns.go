package main

import "slices"

// ratio is a column that divides the figure of one system by that of another.
type ratio struct {
	name   string
	of, to int // indexes of systems
}

// ratiosOf compares the first system with each other one. The exception is the bare cluster of an
// earlier build, which is compared with the bare cluster of this build.
func ratiosOf(list []system) (ratios []ratio) {
	for i := 1; i < len(list); i++ {
		r := ratio{name: "× " + list[i].name, to: i}
		if list[i].name == bareBefore {
			r.name, r.of = "bare "+r.name, slices.Index(namesOf(list), bare)
		}
		ratios = append(ratios, r)
	}
	return ratios
}

// columnsOf returns the names of the systems, and then those of their ratios.
func columnsOf(list []system) []string {
	columns := namesOf(list)
	for _, r := range ratiosOf(list) {
		columns = append(columns, r.name)
	}
	return columns
}

func namesOf(list []system) (names []string) {
	for _, s := range list {
		names = append(names, s.name)
	}
	return names
}
