package reference

import (
	"fmt"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var (
	fenced  = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inline  = regexp.MustCompile("`[^`\n]*`")
	link    = regexp.MustCompile(`(?m)(?:\]\(<?|^\[[^\]^]+\]: +|(?:href|src)=")([^\s)>"]+)`)
	heading = regexp.MustCompile(`(?m)^#+ +(.*?) *$`)
	target  = regexp.MustCompile(`\]\([^)]*\)`)
	cited   = regexp.MustCompile("`(\\w[\\w/-]*\\.go)`")
	pointer = regexp.MustCompile(`\b((?:docs|deploy|cluster/design|bitcask/design|internal/command/design)/[\w/-]+\.md(?:#[\w-]+)?)`)
)

func TestLinksLeadSomewhere(t *testing.T) {
	for _, name := range files(t) {
		if path.Ext(name) != ".md" {
			continue
		}
		text := inline.ReplaceAllString(withoutBlocks(t, name), "")
		for _, at := range link.FindAllStringSubmatchIndex(text, -1) {
			if err := follow(t, path.Dir(name), path.Base(name), text[at[2]:at[3]]); err != nil {
				t.Errorf("%s:%d: %v", name, 1+strings.Count(text[:at[0]], "\n"), err)
			}
		}
	}
}

// Comments, help texts, messages, alerts and manifests name pages by their paths.
func TestNamedPagesExist(t *testing.T) {
	for _, name := range files(t) {
		if path.Ext(name) != ".go" && !strings.HasPrefix(name, "deploy/") && name != "Makefile" {
			continue
		}
		text := read(t, path.Join(root, name))
		for _, at := range pointer.FindAllStringIndex(text, -1) {
			if err := follow(t, ".", "", text[at[0]:at[1]]); err != nil {
				t.Errorf("%s:%d: %v", name, 1+strings.Count(text[:at[0]], "\n"), err)
			}
		}
	}
}

// A design cites the files of its own package by their names, and all others by their paths.
func TestCitedSourceFilesExist(t *testing.T) {
	all := files(t)
	for _, page := range all {
		if path.Ext(page) != ".md" || page == "CHANGELOG.md" {
			continue
		}
		for _, match := range cited.FindAllStringSubmatch(withoutBlocks(t, page), -1) {
			name, folder := match[1], ""
			switch dir := path.Dir(page); {
			case strings.Contains(name, "/"):
			case path.Base(page) == "DESIGN.md":
				folder = dir + "/"
			case path.Base(dir) == "design":
				folder = path.Dir(dir) + "/"
			}
			isCited := func(file string) bool {
				return strings.HasPrefix(file, folder) && strings.HasSuffix("/"+file, "/"+name)
			}
			if !slices.ContainsFunc(all, isCited) {
				t.Errorf("%s cites %s, which ./%s lacks", page, name, folder)
			}
		}
	}
}

func TestTableOfFormatsHasTheHighestFeatureLevel(t *testing.T) {
	row := fmt.Sprintf("| [Feature level](upgrade.md#feature-levels) | %d |", keyspace.KnownLevel)
	if !strings.Contains(read(t, path.Join(root, "docs/compatibility.md")), row) {
		t.Errorf("docs/compatibility.md lacks the row %s", row)
	}
}

// follow checks a link that stands in the file self of dir. It does not check links to other sites.
func follow(t *testing.T, dir, self, link string) error {
	u, err := url.Parse(link)
	if err != nil || u.Scheme != "" {
		return err
	}
	name := path.Join(dir, u.Path)
	if u.Path == "" {
		name = path.Join(dir, self)
	}
	if _, err := os.Stat(path.Join(root, name)); err != nil || strings.HasPrefix(name, "..") {
		return fmt.Errorf("%s: the repository has no %s", link, name)
	}
	if u.Fragment != "" && path.Ext(name) == ".md" && !slices.Contains(anchors(t, name), u.Fragment) {
		return fmt.Errorf("%s: %s has no such heading", link, name)
	}
	return nil
}

// anchors lists the anchors of a page. Repeated headings get the numbers -1, -2 and so on.
func anchors(t *testing.T, name string) (list []string) {
	seen := map[string]int{}
	for _, match := range heading.FindAllStringSubmatch(withoutBlocks(t, name), -1) {
		a := anchor(target.ReplaceAllString(match[1], ""))
		if seen[a]++; seen[a] > 1 {
			a = fmt.Sprintf("%s-%d", a, seen[a]-1)
		}
		list = append(list, a)
	}
	return list
}

// withoutBlocks returns a page with empty lines in place of its blocks of code.
func withoutBlocks(t *testing.T, name string) string {
	return fenced.ReplaceAllStringFunc(read(t, path.Join(root, name)), func(block string) string {
		return strings.Repeat("\n", strings.Count(block, "\n"))
	})
}
