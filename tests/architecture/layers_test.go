package architecture

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers has the folders of the product, from the top down. A package may import those of its own
// folder and of lower layers. Folders that share a layer do not import each other.
var layers = [][]string{
	{"cmd"},
	{"node"},
	{"internal/server"},
	{"internal/api"},
	{"internal/dispatch"},
	{"internal/executor"},
	{"cluster"},
	{"transport", "fsm", "internal/command", "client"},
	{"bitcask"},
	{"internal/data"},
	{"internal/sys"},
}

// outsideTheLayers has the code that no user runs.
var outsideTheLayers = []string{
	"tests/...", "deploy/...", "internal/rig/...", "client/internal/demo", "cluster/internal/clustertest",
}

// folderOf returns the folder of a package and its index in layers, or -1.
func folderOf(name string) (folder string, rank int) {
	for rank, folders := range layers {
		for _, folder := range folders {
			if matches(folder+"/...", name) {
				return folder, rank
			}
		}
	}
	return "", -1
}

// pointsDown reports whether the layers let one package import another.
func pointsDown(from, to string) bool {
	own, ownRank := folderOf(from)
	other, otherRank := folderOf(to)
	return ownRank >= 0 && (own == other || ownRank < otherRank)
}

func TestEveryImportPointsDown(t *testing.T) {
	for _, p := range load(t) {
		name := relative(p.ImportPath)
		isOutside := slices.ContainsFunc(outsideTheLayers, func(pattern string) bool { return matches(pattern, name) })
		if name == p.ImportPath || isOutside {
			continue
		}
		if _, rank := folderOf(name); rank < 0 {
			t.Errorf("%s is in no layer", name)
		}
		for _, path := range p.Imports {
			if to := relative(path); to != path && !pointsDown(name, to) {
				t.Errorf("%s imports %s, which is not in a lower layer", name, to)
			}
		}
	}
}

func TestImportsUpAndSidewaysAreSeen(t *testing.T) {
	for _, c := range [][2]string{
		{"internal/data/note", "internal/command"}, {"fsm", "transport"}, {"cluster", "internal/rig"},
	} {
		if pointsDown(c[0], c[1]) {
			t.Errorf("%s may import %s", c[0], c[1])
		}
	}
}

func TestArchitecturePageShowsTheLayers(t *testing.T) {
	page, err := os.ReadFile("../../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	folder := regexp.MustCompile(`(\S+)/(?: |$)`)
	var shown [][]string
	for line := range strings.Lines(strings.TrimSpace(strings.Split(string(page), "```")[1])) {
		var folders []string
		for _, match := range folder.FindAllStringSubmatch(line, -1) {
			folders = append(folders, match[1])
		}
		shown = append(shown, folders)
	}
	if !slices.EqualFunc(shown, layers, slices.Equal) {
		t.Errorf("ARCHITECTURE.md shows %v, want %v", shown, layers)
	}
}

// TestOnlyElevenPackagesCanBeImported: the manual shows the first five. The others are in the
// folders that a reader expects, and promise nothing.
func TestOnlyElevenPackagesCanBeImported(t *testing.T) {
	want := []string{
		"bitcask", "client", "client/lock", "node", "node/nodetest",
		"bitcask/engine", "cluster", "cluster/datadir", "cluster/propose", "fsm", "transport",
	}
	var got []string
	for _, p := range load(t) {
		name := relative(p.ImportPath)
		isInternal := slices.Contains(strings.Split(name, "/"), "internal")
		if name != p.ImportPath && p.Name != "main" && !isInternal && !matches("tests/...", name) {
			got = append(got, name)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("other modules can import %v, want %v", got, want)
	}
}
