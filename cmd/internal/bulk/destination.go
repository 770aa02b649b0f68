package bulk

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/compressed"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
)

// destination takes the keys of an export.
type destination interface {
	// add returns a problem for a key that the destination cannot hold.
	add(p pair) error
	// end gets the error that has ended the export early, and returns that or its own.
	end(failed error) error
}

var (
	formatOfExtension = map[string]string{".json": formatConsul, ".jsonl": formatLines, ".ndjson": formatLines, ".csv": formatCSV, ".tsv": formatTSV}
	// otherExtensions are those with which nobody means a directory.
	otherExtensions = strings.Fields(".txt .yaml .yml .toml .xml .env .ini .properties .xls .xlsx .ods .rdb .aof .sql .db .snap .tar .tgz")
	otherPackings   = strings.Fields(".bz2 .xz .lz4 .zip .7z")
)

// chooseFormat returns the format, which is "" for a directory, and the extension that asks for
// compression.
func chooseFormat(dest, format string) (_, packing string, err error) {
	name := strings.ToLower(dest)
	if ext := filepath.Ext(name); ext == ".gz" || ext == ".zst" {
		name, packing = strings.TrimSuffix(name, ext), ext
	}
	ext := filepath.Ext(name)
	switch format = cmp.Or(format, formatOfExtension[ext]); {
	case dest == "-":
		return cmp.Or(format, formatConsul), "", nil
	case slices.Contains(otherPackings, ext):
		return "", "", cli.Usagef("export: %s: only .gz and .zst are written", printable(dest))
	case format == "" && (packing != "" || slices.Contains(otherExtensions, ext)):
		return "", "", cli.Usagef("export: %s: end the name in .json, .jsonl, .csv or .tsv, or give --format; end it in / for a directory", printable(dest))
	}
	return format, packing, nil
}

func (j *job) openDestination(dest, format, prefix string) (destination, error) {
	format, packing, err := chooseFormat(dest, format)
	switch {
	case err != nil:
		return nil, err
	case format == "":
		return openTree(dest, prefix)
	case dest == "-":
		if err := cli.ProtectOutput(j.cmd); err != nil {
			return nil, err
		}
		out := j.cmd.OutOrStdout()
		j.cmd.SetOut(j.cmd.ErrOrStderr()) // for the summary
		return newFileExport(out, format, ""), nil
	}
	file, err := os.OpenFile(dest, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("%s exists: export overwrites nothing", printable(dest))
	} else if err != nil {
		return nil, err
	}
	e := newFileExport(file, format, packing)
	e.file = file
	return e, nil
}

// form is how the keys stand in a file.
type form struct {
	head, between, tail string
	empty               string // the whole file, if there are no keys
	encode              func(pair) (string, error)
}

func formOf(format string) form {
	switch format {
	case formatConsul:
		return form{"[\n\t", ",\n\t", "\n]\n", "[]\n", encodeConsul}
	case formatMap:
		return form{"{\n\t", ",\n\t", "\n}\n", "{}\n", encodeMapEntry}
	case formatLines:
		return form{encode: encodeLine}
	case formatTSV:
		return tableForm('\t')
	}
	return tableForm(',')
}

// fileExport writes all keys into one file.
type fileExport struct {
	form
	w      *bufio.Writer
	packer io.Closer
	file   *os.File // nil for standard output
	begun  bool
}

func newFileExport(to io.Writer, format, packing string) *fileExport {
	packer := compressed.Create(to, packing)
	return &fileExport{form: formOf(format), w: bufio.NewWriter(packer), packer: packer}
}

func (e *fileExport) add(p pair) error {
	text, err := e.encode(p)
	if err != nil {
		return err
	}
	before := e.between
	if !e.begun {
		before, e.begun = e.head, true
	}
	_, err = e.w.WriteString(before + text)
	return err
}

// end keeps the file only if it is complete, so that nobody imports a part of it by mistake.
func (e *fileExport) end(err error) error {
	if err == nil {
		last := e.empty
		if e.begun {
			last = e.tail
		}
		_, _ = e.w.WriteString(last) // Flush reports the error
		err = cmp.Or(e.w.Flush(), e.packer.Close())
	}
	if e.file == nil {
		return err
	}
	if err == nil {
		err = e.file.Sync()
	}
	if err = errors.Join(err, e.file.Close()); err != nil {
		_ = os.Remove(e.file.Name()) // the first error matters
	}
	return err
}

const anyKey = "a .jsonl file (--format jsonl) can hold it"

const errExpires = problem("it has an expiry time, and would never expire after an import; " + anyKey)

func encodeConsul(p pair) (string, error) {
	if p.expires() {
		return "", errExpires
	}
	if strings.ContainsRune(p.key, utf8.RuneError) { // true for bytes that are not UTF-8 too
		return "", problem("this form cannot hold a key that is not UTF-8; " + anyKey)
	}
	key, err := json.Marshal(p.key)
	value := base64.StdEncoding.EncodeToString(p.value)
	if isWord(value) && !isText(string(p.value)) { // import would take it for a mistake
		value = fmt.Sprintf(`\u%04x%s`, value[0], value[1:])
	}
	return fmt.Sprintf("{\n\t\t\"key\": %s,\n\t\t\"flags\": %d,\n\t\t\"value\": \"%s\"\n\t}", key, p.flags, value), err
}

func encodeMapEntry(p pair) (string, error) {
	if p.expires() {
		return "", errExpires
	}
	if !utf8.ValidString(p.key) || !utf8.Valid(p.value) || p.flags != 0 {
		return "", problem("a map cannot hold flags, nor bytes that are not UTF-8; " + anyKey)
	}
	return jsonOf(p.key) + ": " + jsonOf(string(p.value)), nil
}

// encodeLine writes the type, because "value" beside "flags" alone is Consul's form, in base64.
func encodeLine(p pair) (string, error) {
	object := map[string]any{"type": "string"}
	for name, text := range map[string]string{"key": p.key, "value": string(p.value)} {
		isBitmap := len(text) > partBytes && strings.Contains(text, "\x00") // JSON needs six bytes for a zero
		if isBitmap || strings.ContainsRune(text, utf8.RuneError) {
			name, text = name+"_base64", base64.StdEncoding.EncodeToString([]byte(text))
		}
		object[name] = text
	}
	if p.flags != 0 {
		object["flags"] = p.flags
	}
	if p.expires() {
		object[snapshot.ExpiryField] = p.expiry.text()
	}
	return jsonOf(object) + "\n", nil
}

func jsonOf(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // strings and numbers can always be encoded
	return strings.TrimSuffix(b.String(), "\n")
}

// base64Mark stands before base64 in a table, because base64 may begin with + or look like a number.
const base64Mark = "base64:"

var (
	// formula matches text in which a spreadsheet may find a formula. One that expects another
	// separator ignores the quotes, so a cell may begin after any separator or line end. If the
	// separator is a space, the sign in "a - b" is a cell by itself, and no formula.
	formula        = regexp.MustCompile(`(^|[,;|\t\n])[\s\p{Z}"]*[-=+@＝＋－＠]| "*[-=+@＝＋－＠]([^ ]|$)`)
	negativeNumber = regexp.MustCompile(`^-\d+(\.\d+)?$`)
)

// tableForm begins with a byte order mark, without which Excel does not read UTF-8.
func tableForm(separator rune) form {
	line := func(cells ...string) string {
		var b strings.Builder
		w := csv.NewWriter(&b)
		w.Comma = separator
		_ = w.WriteAll([][]string{cells}) // a builder takes everything
		return b.String()
	}
	cells := func(text string) (plain, encoded string) {
		if !isText(text) || strings.Contains(text, "\r") || formula.MatchString(text) || spoiled.MatchString(text) {
			return "", base64Mark + base64.StdEncoding.EncodeToString([]byte(text))
		}
		return text, ""
	}
	head := "\ufeff" + line("key", "value", "flags", "key_base64", "value_base64", snapshot.ExpiryField)
	return form{head: head, empty: head, encode: func(p pair) (string, error) {
		key, encodedKey := cells(p.key)
		if strings.TrimSpace(p.key) != p.key { // the spaces would look like a mistake
			key, encodedKey = "", base64Mark+base64.StdEncoding.EncodeToString([]byte(p.key))
		}
		value, encodedValue := cells(string(p.value))
		// With another separator, a negative number would begin a longer cell, unless the key stands
		// before it.
		if negativeNumber.Match(p.value) && !formula.MatchString(key+"-") {
			value, encodedValue = string(p.value), ""
		}
		return line(key, value, strconv.FormatUint(p.flags, 10), encodedKey, encodedValue, p.expiry.text()), nil
	}}
}

const errFileName = problem("the file system does not allow this name; " + anyKey)

// treeExport writes a file for each key. Whoever may write a key must not reach other files by it.
type treeExport struct {
	root   *os.Root
	prefix string
}

func openTree(dir, prefix string) (destination, error) {
	if info, err := os.Stat(filepath.Clean(dir)); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is a file: export overwrites nothing", printable(dir))
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if entries, err := os.ReadDir(dir); err != nil {
		return nil, err
	} else if len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty: export overwrites nothing", printable(dir))
	}
	if err := os.Chmod(dir, 0o700); err != nil { // the names of its files are the keys
		return nil, fmt.Errorf("the directory cannot be made private, so name a new one inside it: %w", err)
	}
	dir, err := realPath(dir)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	return &treeExport{root, prefix}, err
}

func (e *treeExport) add(p pair) error {
	rest := strings.TrimPrefix(p.key, e.prefix)
	switch {
	case p.flags != 0:
		return problem("a directory cannot hold flags; " + anyKey)
	case p.expires():
		return errExpires
	case strings.HasSuffix(p.key, "/"): // Consul's UI makes such keys for its folders
		return problem("no file has a name that ends in /; --exclude '*/' leaves such keys out, and " + anyKey)
	case strings.HasPrefix(rest, "/"):
		return problem(fmt.Sprintf("%q is no path below the directory; give --prefix %s", rest, printable(e.prefix+"/")))
	}
	path := filepath.FromSlash(rest)
	unusable := func(name string) bool {
		return name == "" || name == "." || name == ".." || strings.ContainsAny(name, "\x00"+string(filepath.Separator))
	}
	if slices.ContainsFunc(strings.Split(rest, "/"), unusable) || !filepath.IsLocal(path) {
		return problem(fmt.Sprintf("%q is no path below the directory; %s", rest, anyKey))
	}
	if slices.ContainsFunc(strings.Split(rest, "/"), isClutter) {
		return problem("import would take its file for one of version control or a file manager; " + anyKey)
	}
	// A Root creates longer paths than import can open.
	if _, err := os.Lstat(filepath.Join(e.root.Name(), path)); errors.Is(err, syscall.ENAMETOOLONG) {
		return errFileName
	}
	err := e.root.MkdirAll(filepath.Dir(path), 0o700)
	var file *os.File
	if err == nil {
		file, err = e.root.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	switch {
	case errors.Is(err, fs.ErrExist), errors.Is(err, syscall.ENOTDIR):
		return problem("another key's file is in its way; " + anyKey)
	case errors.Is(err, syscall.ENAMETOOLONG), errors.Is(err, syscall.EILSEQ):
		return errFileName
	case err != nil:
		return err
	}
	_, err = file.Write(p.value)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = e.root.Remove(path) // half a value must not be imported; the first error matters
		return err
	}
	return e.mark(path, p.value)
}

// mark puts a valuesMark wherever import would refuse a new file, or a directory above it.
func (e *treeExport) mark(path string, value []byte) error {
	const text = "raftcask export wrote this directory. Its files are values, whatever they look like.\n"
	refused := len(value) > redismove.LeastBitmapBytes
	if !refused {
		foreign, hasUsers := inspect(filepath.Base(path), bytes.NewReader(value))
		refused = foreign != "" || hasUsers
	}
	for ; path != "."; refused = false {
		path = filepath.Dir(path)
		if refused || foreignDirectory(filepath.Join(e.root.Name(), path)) != "" {
			if err := e.root.WriteFile(filepath.Join(path, valuesMark), []byte(text), 0o600); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *treeExport) end(err error) error { return errors.Join(err, e.root.Close()) }
