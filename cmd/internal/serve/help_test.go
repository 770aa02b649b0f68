package serve

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestHelpListsEachSettingOnceUnderItsSubject(t *testing.T) {
	cmd := New("test")
	help := cmd.UsageString()
	listed := func(text string) (names []string) {
		for _, match := range regexp.MustCompile(`(?m)^ {6}--([a-z-]+)`).FindAllStringSubmatch(text, -1) {
			names = append(names, match[1])
		}
		return names
	}
	var want []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			want = append(want, f.Name)
		}
	})
	slices.Sort(want)
	if got := slices.Sorted(slices.Values(listed(help))); !slices.Equal(got, want) {
		t.Errorf("the help lists %q, want %q", got, want)
	}
	_, others, _ := strings.Cut(help, "Other flags:")
	if got := listed(others); !slices.Equal(got, []string{"check"}) {
		t.Errorf("settings.Topics lacks all of %q but check", got)
	}
	everyday, _, _ := strings.Cut(help, "Addresses:")
	if got := listed(everyday); !slices.Contains(got, "join") || len(got) > 12 {
		t.Errorf("the help begins with %q", got)
	}
}
