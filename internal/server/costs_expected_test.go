package server

// This file reads testdata/costs.txt, which explains its format.

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// costRule is the expected value of a count, under the conditions that it names.
type costRule struct {
	column     string
	value      float64
	conditions []string
	reason     string // empty for the least that the job needs
}

// expectedCosts is a row of the file.
type expectedCosts struct {
	name     string
	inManual bool
	rules    []costRule
}

// leastColumns has the count and the conditions of each number in a row.
var leastColumns = []string{"trips leader", "trips follower", "waits", "entries", "logged leader", "logged follower", "reads cold", "KiB cold", "evals", "evals cold"}

func readExpectedCosts(t *testing.T) (rows []expectedCosts) {
	text, err := os.ReadFile("testdata/costs.txt")
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case line[0] == '+' && len(rows) > 0:
			err = rows[len(rows)-1].parseExcess(line[1:])
		default:
			rows = append(rows, expectedCosts{})
			err = rows[len(rows)-1].parseLeast(line)
		}
		if err != nil {
			t.Fatalf("testdata/costs.txt:%d: %v", i+1, err)
		}
	}
	return rows
}

func (e *expectedCosts) parseLeast(line string) error {
	name, numbers, _ := strings.Cut(line, "|")
	e.name, e.inManual = strings.CutPrefix(strings.TrimSpace(name), "* ")
	values := strings.Fields(numbers)
	if len(values) != len(leastColumns) {
		return fmt.Errorf("a row needs %d numbers", len(leastColumns))
	}
	for _, column := range []string{"set", "renewal"} {
		e.rules = append(e.rules, costRule{column: column, value: 1}, costRule{column: column, value: 2, conditions: []string{"follower"}})
	}
	for i, column := range leastColumns {
		words := strings.Fields(column)
		if err := e.add(words[0], values[i], words[1:], ""); err != nil {
			return err
		}
	}
	return nil
}

func (e *expectedCosts) parseExcess(line string) error {
	head, reason, _ := strings.Cut(line, ": ")
	words := strings.Fields(head)
	if len(words) < 2 || reason == "" {
		return fmt.Errorf("%q needs a count, a value and a reason", line)
	}
	return e.add(words[0], words[1], words[2:], reason)
}

func (e *expectedCosts) add(column, number string, conditions []string, reason string) error {
	if column != "waits" && !slices.Contains(costColumns, column) {
		return fmt.Errorf("%q is no count", column)
	}
	for _, word := range conditions {
		if !slices.Contains(slices.Concat(costConditionWords[:]...), word) {
			return fmt.Errorf("%q is no condition", word)
		}
	}
	value, err := strconv.ParseFloat(number, 64)
	e.rules = append(e.rules, costRule{column, value, conditions, reason})
	return err
}

func (r costRule) holds(c costCondition) bool {
	named := func(word string) bool { return slices.Contains(r.conditions, word) }
	for i, word := range []string{c.node, c.clients, c.cache} {
		if !named(word) && slices.ContainsFunc(costConditionWords[i], named) {
			return false
		}
	}
	return true
}

// of returns the expected value of a count.
func (e *expectedCosts) of(column string, c costCondition) (value float64) {
	for _, rule := range e.rules {
		if rule.column == column && rule.holds(c) {
			value = rule.value
		}
	}
	sharesMessage := column == "set" && c.node == "follower"
	if c.cache == "cold" && (column == "trips" || sharesMessage) {
		value += e.of("waits", c)
	}
	return value
}
