package input

import (
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Trim drops what nobody sees around a value: spaces, line ends and a byte order mark.
func Trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}

// Bool reads the words that Go, YAML and redis.conf have for true and false.
func Bool(text string) (bool, error) {
	switch strings.ToLower(Trim(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("must be true or false (or yes, no, on, off)")
}

var sizeForm = regexp.MustCompile(`^\+?(\d{1,20}(?:\.\d{1,20})?)\s*(?:([kmgt])(ib|i|b)?|b)?$`)

// Size reads a number of bytes. As in redis.conf and Kubernetes, k, m, g and t alone are powers of
// 1000. With b, i or ib they are powers of 1024. Case does not matter.
func Size(text string) (int64, error) {
	wrong := errors.New("must be a size in bytes or with a unit: B, KiB, MiB, GiB or TiB, such as 256MiB")
	parts := sizeForm.FindStringSubmatch(strings.ToLower(Trim(text)))
	if parts == nil || parts[2] == "" && strings.Contains(parts[1], ".") { // 1.024 may mean 1024
		return 0, wrong
	}
	n, _ := new(big.Rat).SetString(parts[1]) // the form is that of a number
	step := big.NewRat(1024, 1)
	if parts[3] == "" {
		step = big.NewRat(1000, 1)
	}
	if parts[2] != "" {
		for range strings.Index("kmgt", parts[2]) + 1 {
			n.Mul(n, step)
		}
	}
	whole := new(big.Int).Quo(n.Num(), n.Denom())
	if !whole.IsInt64() {
		return 0, wrong
	}
	return whole.Int64(), nil
}

var variableForm = regexp.MustCompile(`\$[{(]|(^|/)\$[A-Za-z_]|^%\w+%`)

// Path reads the name of a file or a directory. A name that exists as it is written is never
// changed, so a node finds the data that it has stored there. In any other name, ~ is the home
// directory, and what only a shell would understand is an error.
func Path(text string) (string, error) {
	if _, err := os.Lstat(text); err == nil {
		return text, nil
	}
	text = Trim(text)
	if _, err := os.Lstat(text); err == nil || text == "" {
		return text, nil
	}
	switch {
	case strings.Contains(text, "-----BEGIN") || strings.Contains(text, "\n"):
		return "", errors.New("must be the name of a file, not its contents")
	case variableForm.MatchString(text):
		return "", errors.New("variables are not expanded: write the path itself")
	case strings.Contains(text, "://"):
		return "", errors.New("must be a path on this machine, not a URL")
	case strings.IndexAny(text, `"'“‘„`) == 0:
		return "", errors.New("the quotes would be part of the name: leave them out")
	case text == "~" || strings.HasPrefix(text, "~/"):
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("~ cannot be expanded: %w", err)
		}
		return filepath.Join(home, text[1:]), nil
	case text[0] == '~':
		return "", errors.New("~name is not expanded: write the path itself")
	}
	return text, nil
}

// secretForms are the places in which a value may have a password or a secret.
var secretForms = []struct {
	form *regexp.Regexp
	with string
}{
	{regexp.MustCompile(`(?s)-----BEGIN.*`), "-----BEGIN***"},
	{regexp.MustCompile(`raftcask-secret-\w{20,}`), "raftcask-secret-***"},
	{regexp.MustCompile(`(?is)(pass(word)?|pwd)=.*`), "$1=***"},
	{regexp.MustCompile(`(?s)://.*`), "://***"},
	{regexp.MustCompile(`(?s)^[^/].*@`), "***@"},
}

// Redact hides the parts of a value that may be a password, a secret or a key.
func Redact(text string) string {
	for _, secret := range secretForms {
		text = secret.form.ReplaceAllString(text, secret.with)
	}
	return text
}

// Quote returns a value for a message: redacted, short, and on one line.
func Quote(text string) string {
	const most = 100
	if text = Redact(text); len(text) > most {
		text = text[:most] + "..."
	}
	return strconv.Quote(text)
}
