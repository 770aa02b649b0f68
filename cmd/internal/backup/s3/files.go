package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// awsFile is one of AWS's two files, prepared for AWS's library. The library silently skips a file
// or a line that it cannot read, and the backup would then go to Amazon.
type awsFile struct {
	path      string // for the library
	temporary bool   // path is a copy in UTF-8
	missing   bool   // a variable names the file, and it does not exist
	// lines has the values in the chosen profile, with "s3." before a name that is nested in s3. The
	// library offers no nested values, and drops some of those in the file of credentials.
	lines map[string]string
}

var (
	sectionLine = regexp.MustCompile(`^\s*\[\s*(?:profile\s+)?["']?(.*?)["']?\s*]\s*(?:[#;].*)?$`)
	settingLine = regexp.MustCompile(`^(\s*)([\w.-]+)\s*[=:](.*?)(?:\s[#;].*)?$`)
	commentLine = regexp.MustCompile(`^\s*(?:[#;].*)?$`)
)

// openFile checks the file that a variable names, or else the one in ~/.aws.
func openFile(named, usual, profile string) (f awsFile, err error) {
	home, _ := os.UserHomeDir() // a service may have none
	f.path = cmp.Or(named, "~/.aws/"+usual)
	if rest, inHome := strings.CutPrefix(f.path, "~/"); inHome {
		f.path = filepath.Join(cmp.Or(home, "/"), rest)
	}
	data, err := input.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) || named == "" && errors.Is(err, fs.ErrPermission) {
		f.missing = named != ""
		return f, nil
	}
	if err != nil {
		return f, err
	}
	text := input.Decode(data)
	if err := f.scan(text, profile); err != nil {
		return f, err
	}
	if text == strings.ReplaceAll(string(data), "\r\n", "\n") {
		return f, nil
	}
	converted, err := os.CreateTemp("", "raftcask-aws-") // only its owner can read it
	if err != nil {
		return f, fmt.Errorf("save %s as UTF-8 without a byte order mark, because it cannot be converted: %w", f.path, err)
	}
	f.path, f.temporary = converted.Name(), true
	_, err = converted.WriteString(text)
	return f, errors.Join(err, converted.Close())
}

// scan sets lines. Its error quotes no line, which may be a secret. gopkg.in/ini.v1 does not fit:
// in an indented file, it takes all that follows an empty value for nested, even other profiles.
func (f *awsFile) scan(text, profile string) error {
	f.lines = map[string]string{}
	section, parent, parentIndent := "", "", 0
	for i, line := range strings.Split(text, "\n") {
		header, setting := sectionLine.FindStringSubmatch(line), settingLine.FindStringSubmatch(line)
		switch {
		case commentLine.MatchString(line):
		case header != nil:
			section, parent = header[1], ""
		case section == "", setting == nil && (section == profile || strings.ContainsAny(line, "[]")):
			return fmt.Errorf("%s has a line that is neither [PROFILE] nor NAME = VALUE below one: line %d", f.path, i+1)
		case section == profile:
			indent, name, value := len(setting[1]), strings.ToLower(setting[2]), strings.TrimSpace(setting[3])
			if indent <= parentIndent {
				parent = ""
			}
			f.lines[parent+name] = value
			if value == "" && parent == "" {
				parent, parentIndent = name+".", indent
			}
		}
	}
	return nil
}

// value returns that of a line, without quotes.
func (f *awsFile) value(name string) string { return strings.Trim(f.lines[name], `"'`) }

func (f *awsFile) close() {
	if f.temporary {
		_ = os.Remove(f.path) // it is a copy
	}
}
