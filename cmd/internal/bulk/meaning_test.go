package bulk

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func TestFilesAreReadAsTheirAuthorsMeantThem(t *testing.T) {
	type keys = map[string]string
	for _, c := range []struct {
		text, asked string
		want        keys
		format      string
		warning     string
	}{
		{"key,value\nm,\"a\r\nb\rc\n\"\n", "", keys{"m": "a\r\nb\rc\n"}, formatCSV, ""},
		{"Title\r\nkey,value\r\nm,\"a\r\nb\n\"\r\n", "", keys{"m": "a\r\nb\n"}, formatCSV, "Title"},
		{"key,value\ra,\"1\r2\"\rb,3\r", "", keys{"a": "1\r2", "b": "3"}, formatCSV, ""},
		{"key,value\na,1\r2\n", "", keys{"a": "1\r2"}, formatCSV, ""},
		{"key, value\na, \" 1 \" \n", "", keys{"a": " 1 "}, formatCSV, ""},
		{"key,value\nsize,12\" pizza\nb,\"x,y\"\n", "", keys{"size": `12" pizza`, "b": "x,y"}, formatCSV, ""},
		{"key\tvalue\na\t{\"max\":5}\n", "", keys{"a": `{"max":5}`}, formatTSV, ""},
		{"key\tvalue\na\t\"x\ty\"\n", "", keys{"a": "x\ty"}, formatTSV, ""},
		{"key\tvalue\na\t\"x\"\n", formatRawTSV, keys{"a": `"x"`}, formatRawTSV, ""},
		{"key,value\n# staging, old\na,1\n", "", keys{"a": "1"}, formatCSV, "# staging, old"},
		{"key,value\n#fff,white\n\"# a\",1\n", "", keys{"#fff": "white", "# a": "1"}, formatCSV, `"#fff" is read as a key`},
		{"value,key\n# Heading,a\n", "", keys{"a": "# Heading"}, formatCSV, ""},
		{"name\tvalue\nother\tx\n", formatList, keys{"name": "value", "other": "x"}, formatList, ""},
		{"{}\t1\n", formatList, keys{"{}": "1"}, formatList, ""},
		{`{"key":"a","value":"1","comment":"x"}` + "\n" + `{"key":7,"value":{"id":1,"ID":2}}`, "", keys{"a": "1", "7": `{"id":1,"ID":2}`}, formatLines, `["comment"]`},
		{`[{"key":"port","value":"8080"},{"key":"host","value":"10.0.0.5"}]`, "", keys{"port": "8080", "host": "10.0.0.5"}, formatLines, ""},
		{`[{"key":"on","value":"true"}]`, "", keys{"on": "true"}, formatLines, ""},
		{`[{"key":"a","value":"myPass12"}]`, "", keys{"a": "myPass12"}, formatLines, ""},
		{`[{"key":"a","flags":1,"value":"YQ=="},{"key":"b","value":"Yg=="}]`, "", keys{"a": "a", "b": "b"}, formatConsul, ""},
		{`{"_key":"k","lock_index":1,"key":"a","value":"true","type":"string"}`, "", keys{"a": "true"}, formatLines, `["_key" "lock_index"]`},
		{`[{"key":"a","value":"YQ=="}]`, formatLines, keys{"a": "YQ=="}, formatLines, ""},
		{`{"key":"a","value":"YQ=="}`, formatConsul, keys{"a": "a"}, formatConsul, ""},
		{`{"key": "abc", "value": "42"}`, "", keys{"abc": "42"}, formatLines, "--format map"},
		{`{"key": "abc", "value": "42"}`, formatMap, keys{"key": "abc", "value": "42"}, formatMap, ""},
	} {
		d, err := parseDump([]byte(c.text), c.asked, "", 100)
		warned := strings.Join(d.warnings, "\n")
		if err != nil || !maps.Equal(valuesOf(d), c.want) || d.format != c.format || !strings.Contains(warned, c.warning) || (warned == "") != (c.warning == "") {
			t.Errorf("%q with --format %q: %q as %s, %q, %v", c.text, c.asked, valuesOf(d), d.format, warned, err)
		}
	}
}

func TestImportAndVerifySayWhichFormTheyRead(t *testing.T) {
	c, dir := newCluster(t), writeFiles(t, map[string]string{"f": `{"key": "abc", "value": "42"}`})
	for _, command := range []string{"import", "verify"} {
		code, stdout, stderr := c.output(t.Context(), command, filepath.Join(dir, "f"), "--format", "map")
		if code != cli.ExitDone || c.Len() != 2 || !strings.Contains(stderr, "is read as a JSON map") || !strings.Contains(string(stdout), `"format": "map"`) {
			t.Errorf("%s: exit code %d, %q, %s%s", command, code, c.keys(), stdout, stderr)
		}
		if code, _, stderr := c.output(t.Context(), command, dir, "--format", "map"); code != cli.ExitUsage {
			t.Errorf("%s of a directory: exit code %d, %s", command, code, stderr)
		}
	}
}

// TestAbsurdFilesTakeLittleMemory counts allocated bytes, which also shows work that grows with the
// square of the size.
func TestAbsurdFilesTakeLittleMemory(t *testing.T) {
	const size = 1 << 20
	var fields strings.Builder
	for i := 0; fields.Len() < size; i++ {
		fmt.Fprintf(&fields, `"%d":0,`, i)
	}
	for text, want := range map[string]string{
		strings.Repeat(",", size):                                     "no file of keys",
		"key,value\n" + strings.Repeat(",", size):                     "more than 16384 cells",
		"key,value\n" + strings.Repeat(",\n", size/2) + "a":           "has no value",
		"key\tvalue\n" + strings.Repeat("\"\"\t\n", size/4) + "a":     "has no value",
		strings.Repeat("[", size):                                     "exceeded max depth",
		`[{"key":"a",` + fields.String() + `"last":0}]`:               "more than 256 fields",
		`{"key":"a","value":{` + fields.String() + `"last":0}}` + "x": "the cluster's limit",
	} {
		data := []byte(text)
		most := uint64(16 * size)
		if strings.Contains(text, `"value":{`) { // package json keeps each name, to find one that is repeated
			most = 64 * size
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := parseDump(data, "", "", 100)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; err == nil || !strings.Contains(err.Error(), want) || taken > most {
			t.Errorf("%.30q takes %d bytes: %.200v; want %s", text, taken, err, want)
		}
	}
}

func TestExportOntoAFileSaysSo(t *testing.T) {
	file := filepath.Join(writeFiles(t, map[string]string{"out": ""}), "out")
	if _, err := openTree(file, ""); err == nil || !strings.Contains(err.Error(), "out is a file") {
		t.Error(err)
	}
}

func TestOthersCannotReadTheKeysOfAnExportIntoAnExistingDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	to, err := openTree(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = to.end(nil) }()
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", info, err)
	}
}
