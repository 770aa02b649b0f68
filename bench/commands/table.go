package main

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
)

// rowsText has the rows of the Redis protocol, and begins with their syntax.
//
//go:embed rows.txt
var rowsText string

// commandGroup has the rows of rows.txt that share their data.
type commandGroup struct {
	sizes
	alone bool // Redis would not understand the rows
	fill  []template
	rows  []commandRow
}

type commandRow struct {
	name              string // begins with that of the group
	prepare, measured template
}

// readTable parses a text like that of rows.txt.
func readTable(text string) (groups []*commandGroup, err error) {
	var group *commandGroup
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			group, err = readHeading(line)
			if err != nil {
				return nil, err
			}
			groups = append(groups, group)
		case group == nil:
			return nil, fmt.Errorf("the line %q is in no group", line)
		case line[0] == '+':
			group.fill = append(group.fill, parseTemplate(line[1:]))
		default:
			group.rows = append(group.rows, readRow(group.name, line))
		}
	}
	return groups, nil
}

func readHeading(line string) (*commandGroup, error) {
	name, rest, _ := strings.Cut(line[1:], "]")
	rest, alone := strings.CutSuffix(rest, " alone")
	g := &commandGroup{sizes: sizes{name: name}, alone: alone}
	if _, err := fmt.Sscan(rest, &g.small, &g.large, &g.unit); err != nil {
		return nil, fmt.Errorf("the heading %q: %w", line, err)
	}
	return g, nil
}

var rowName = regexp.MustCompile("^([^`]+): ")

func readRow(group, line string) (r commandRow) {
	if match := rowName.FindStringSubmatch(line); match != nil {
		r.name, line = match[1], line[len(match[0]):]
	}
	if prepare, measured, found := strings.Cut(line, " | "); found {
		r.prepare, line = parseTemplate(prepare), measured
	}
	r.measured = parseTemplate(line)
	if r.name == "" {
		r.name = strings.Join(r.commandNames(), ", ")
	}
	r.name = group + " " + r.name
	return r
}

// commands returns the measured commands, with each repetition once.
func (r commandRow) commands() [][]string { return r.measured.expand(newValues(1), 0, 1) }

func (r commandRow) commandNames() (names []string) {
	for _, args := range r.commands() {
		names = append(names, args[0])
	}
	return names
}
