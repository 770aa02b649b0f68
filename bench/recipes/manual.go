package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

const (
	clientsPage     = "clients.md"
	subscribersPage = "collections.md" // it has a section under the heading of each recipe that subscribes
	tableBegin      = "<!-- made by make test-recipes -->\n"
	tableEnd        = "<!-- end -->"
)

var (
	codeBlock  = regexp.MustCompile("(?ms)^```\\w+\n(.*?)^```$")
	markedLine = regexp.MustCompile(`.* (#|//) without TLS\n`)
	notInLinks = regexp.MustCompile(`[^\w -]`)
)

// manual is the directory of the pages.
type manual string

// code has the blocks of a recipe's section.
type code struct {
	Setup string // the first block; for TLS, with the second one in place of its marked line
	Usage string // a subscriber, or else the third block, if any: the variables for Consul's client
}

// section returns the text between a heading and the next one.
func (m manual) section(page, heading string) (string, error) {
	text, err := os.ReadFile(filepath.Join(string(m), page))
	if err != nil {
		return "", err
	}
	_, rest, found := strings.Cut(string(text), "## "+heading+"\n")
	if !found {
		return "", fmt.Errorf("%s lacks the heading %q", page, heading)
	}
	section, _, _ := strings.Cut(rest, "\n##")
	return section, nil
}

func (m manual) code(r recipe, secure bool) (code, error) {
	section, err := m.section(r.page, r.heading)
	if err != nil {
		return code{}, err
	}
	blocks := codeBlock.FindAllStringSubmatch(section, -1)
	if len(blocks) < 2 || !markedLine.MatchString(blocks[0][1]) {
		return code{}, fmt.Errorf(`%s: %q needs a line with the comment "without TLS", and a block that replaces it`, r.page, r.heading)
	}
	c := code{Setup: blocks[0][1]}
	if secure {
		c.Setup = markedLine.ReplaceAllLiteralString(c.Setup, blocks[1][1])
	}
	if len(blocks) > 2 {
		c.Usage = blocks[2][1]
	}
	if r.subscribes {
		c.Usage, err = m.subscriber(r)
	}
	return c, err
}

// subscriber returns the loop that keeps a recipe's client subscribed.
func (m manual) subscriber(r recipe) (string, error) {
	section, err := m.section(subscribersPage, r.heading)
	if err != nil {
		return "", err
	}
	block := codeBlock.FindStringSubmatch(section)
	if block == nil {
		return "", fmt.Errorf("%s: %q has no code", subscribersPage, r.heading)
	}
	return block[1], nil
}

func (m manual) writeTable(table string) error {
	path := filepath.Join(string(m), clientsPage)
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(text), tableBegin)
	_, after, found := strings.Cut(rest, tableEnd)
	if !found {
		return fmt.Errorf("%s has no place for the table", path)
	}
	return machine.Save(path, before+tableBegin+table+tableEnd+after)
}

func pauseTable(applications []*application, m machine.Machine) string {
	var table strings.Builder
	table.WriteString("| writes / messages |")
	for _, f := range faults {
		fmt.Fprintf(&table, " %s |", f.name)
	}
	fmt.Fprintf(&table, "\n|---|%s\n", strings.Repeat("---|", len(faults)))
	for _, r := range recipes {
		fmt.Fprintf(&table, "| %s |", r.link())
		for _, f := range faults {
			fmt.Fprintf(&table, " %s / %s |", pauses(applications, r, writer, f.name), pauses(applications, r, listener, f.name))
		}
		table.WriteString("\n")
	}
	fmt.Fprintf(&table, "\nMeasured with `make test-recipes RECIPES=-write`, on one computer: %s. Other programs used %.2f cores before the run.\n", m.CPU, m.BusyCores)
	return table.String()
}

// pauses returns the median round, and the longest. In each round, the slowest application counts.
func pauses(applications []*application, r recipe, as role, fault string) string {
	var slowest rounds.Figures
	for _, a := range applications {
		if a.recipe != r || a.role != as {
			continue
		}
		for round, pause := range a.pauses[fault] {
			if round == len(slowest) {
				slowest = append(slowest, 0)
			}
			slowest[round] = max(slowest[round], pause.Seconds())
		}
	}
	return fmt.Sprintf("%.1f (%.1f)", slowest.Median(), slices.Max(slowest))
}

func (r recipe) link() string {
	anchor := strings.ReplaceAll(strings.ToLower(notInLinks.ReplaceAllString(r.heading, "")), " ", "-")
	return fmt.Sprintf("[%s](%s#%s)", r.title, strings.TrimPrefix(r.page, clientsPage), anchor)
}
