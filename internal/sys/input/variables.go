package input

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// deliberate matches the names that Kubernetes and Docker's links derive from the name of a
// service, and names with a number, which no setting has.
var deliberate = regexp.MustCompile(`\d|_(SERVICE|PORT|ENV)(_|$)|_NAME$`)

// CheckVariables refuses a variable of the process that is a near miss of one of the settings,
// which are names of variables too. Other unknown ones pass: platforms and scripts set their own.
//
// A near miss also passes if the right name would change nothing: the variable is empty, the right
// one has the same value, or the right one is among those that flags override.
func CheckVariables(getenv func(string) (string, bool), settings, overridden []string) error {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		upper := strings.ToUpper(name)
		if !strings.HasPrefix(upper, prefix) || deliberate.MatchString(upper) {
			continue
		}
		meant := nearMiss(upper, settings)
		if meant == "" || slices.Contains(overridden, meant) {
			continue
		}
		value, _ := getenv(name)
		if right, _ := getenv(meant); Trim(value) != "" && value != right {
			return fmt.Errorf("unknown environment variable %s: did you mean %s? Rename it, or unset it", name, meant)
		}
	}
	return nil
}

// nearMiss returns the setting that a name in capitals stands for, or "". It is stricter than
// Nearest, because its answer refuses a variable that may belong to somebody else. One letter may
// be wrong in a setting of four letters or more, and two in one of ten or more.
func nearMiss(name string, settings []string) string {
	word := letters(name)
	for mistakes, leastLetters := range []int{0, 4, 10} {
		for _, setting := range settings {
			if right := letters(setting); len(right) >= leastLetters && similar(word, right, mistakes) {
				return setting
			}
		}
	}
	for _, setting := range settings {
		if right := letters(setting); len(right) >= 4 && right+"FILE" == word {
			return setting
		}
	}
	return ""
}

// ownWords replaces the words that other programs have in the names of such settings.
var ownWords = strings.NewReplacer("ADDRESS", "ADDR", "PATH", "FILE", "DATADIRECTORY", "DATA", "DATADIR", "DATA")

// letters returns a name without its prefix and its separators, in the words of the settings.
func letters(name string) string {
	words := strings.FieldsFunc(strings.TrimPrefix(name, prefix), func(r rune) bool { return strings.ContainsRune("_-.", r) })
	return ownWords.Replace(strings.Join(words, ""))
}
