package bulk

import (
	"archive/tar"
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/compressed"
)

func load(data []byte) (dump, error) { return loadAs(data, "") }

func loadAs(data []byte, format string) (dump, error) {
	unpacked, err := compressed.Open(bytes.NewReader(data))
	if err != nil {
		return dump{}, err
	}
	data, err = readDump(bufio.NewReader(unpacked), 1<<20)
	if err != nil {
		return dump{}, err
	}
	return parseDump(data, format, "", 1<<10)
}

// loadAsTold names the format if a refusal says that the file lacks expiry times.
func loadAsTold(data []byte) (dump, error) {
	d, err := load(data)
	if told := regexp.MustCompile(`--format (\w+) to store its keys without them`).FindStringSubmatch(fmt.Sprint(err)); told != nil {
		return loadAs(data, told[1])
	}
	return d, err
}

func valuesOf(d dump) map[string]string {
	values := map[string]string{}
	for _, p := range d.pairs {
		values[p.key] = string(p.value)
	}
	return values
}

func packed(text, extension string) []byte {
	var b bytes.Buffer
	w := compressed.Create(&b, extension)
	_, _ = w.Write([]byte(text)) // a buffer takes everything
	_ = w.Close()
	return b.Bytes()
}

func TestEachFormIsReadHoweverItWasSaved(t *testing.T) {
	want := map[string]string{"a": "Café, 1", "b": "8080", "c": ""}
	for _, text := range []string{
		"key,value\na,\"Café, 1\"\nb,8080\nc,\n",
		"sep=;\nKey;Value\na;Café, 1\nb;8080\nc;",
		"sep=:\nkey:value\na:Café, 1\nb:8080\nc:",
		"Our 5\" settings;;;\n;;;\n;VALUE;note;Key\n;Café, 1;x;a\n;;;\n\n;8080;;b\n;;;c\n",
		"Settings\t\nkey\tvalue\na\tCafé, 1\nb\t8080\nc\t\n",
		"key, value\na, \"Café, 1\"\n# a comment\nb, 8080\nc,\n",
		"key  | value\na    | Café, 1\nb    | 8080\nc    |\n",
		"\"key\",\"value\",,\n\"a\",\"Café, 1\",,\n\ufeffkey,value,,\nb,8080,,\nc,,,\n",
		"Exported\t2027-01-08\nkey\tvalue\nb\t8080\na\tCafé, 1\nc\t\n",
		`[{"key":"a","value":"Café, 1"},{"key":"b","value":8080},{"key":"c","value":""}]`,
		`{"kvs":[{"key":"YQ==","value":"Q2Fmw6ksIDE=","version":"1"},{"key":"Yg==","value":"ODA4MA==","lease":"0"},{"key":"Yw=="}],"count":"3"}`,
		"a\tCafé, 1\nb\t8080\n\nc\t\n",
		`{"a": "Café, 1",` + "\n" + `"b": 8080, "c": ""}`,
		`{"key":"a","revision":1,"value":"Café, 1"}` + "\n\n" + `{"Value":8080,"Key":"b"}` + "\n" + `{"key_base64":"Yw==","value_base64":""}`,
		`[{"key":"a","revision":1,"value":"Café, 1"},{"key":"b","revision":1,"value":"8080"},{"key":"c","revision":1,"value":""}]`,
		`{"key":"a","flags":0,"value":"Q2Fmw6ksIDE="}{"key":"b","flags":0,"value":"ODA4MA=="}{"key":"c","flags":0,"value":""}`,
		`[{"LockIndex":0,"Key":"a","Flags":7,"Value":"Q2Fmw6ksIDE=","CreateIndex":6,"ModifyIndex":6},{"Key":"b","Value":"ODA4MA=="},` +
			`{"Key":"c","Value":null,"LockIndex":0},{"Key":"lock","Value":null,"LockIndex":1,"Session":"x"}]`,
		`{"key":"YQ==","value":"Q2Fmw6ksIDE=","encoding":"base64"}{"key":"Yg==","value":"ODA4MA==","encoding":"base64"}{"key":"Yw==","value":null,"encoding":"base64"}`,
		`{"kind":"reset"}{"kind":"set","key":"old","value":"1"}{"kind":"flush"}{"kind":"set","key":"a","value":"1"}{"kind":"set","key":"x","value":"1"}` +
			`{"kind":"set","key":"a","value":"Café, 1"}{"kind":"del","key":"x"}{"kind":"set","key":"b","value":"8080"}{"kind":"set","key":"c","value":"","cursor":"7"}`,
	} {
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		for how, data := range map[string][]byte{
			"plain": []byte(text), "Windows": []byte("\ufeff" + crlf), "UTF-16": inUTF16("\ufeff"+crlf, binary.LittleEndian),
			"old Mac":     []byte(strings.ReplaceAll(text, "\n", "\r")),
			"blank lines": []byte("\n" + text + "\n\n"), "gzip": packed(text, ".gz"), "zstd": packed(text, ".zst"),
		} {
			if d, err := loadAsTold(data); err != nil || !maps.Equal(valuesOf(d), want) || d.problems != nil {
				t.Errorf("%q, %s: %q, %q, %v", text, how, valuesOf(d), d.problems, err)
			}
		}
	}
}

func TestKeysThatLookLikeSyntaxAreKeys(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"{user}:1\t\"a\\n\\xff\"\n":          {"{user}:1": "a\n\xff"},
		"a\t1\nkey\tvalue\nz\t2\n":           {"a": "1", "key": "value", "z": "2"},
		"columns\tid,key,value\n":            {"columns": "id,key,value"},
		"a\t\"(list of 3)\"\n":               {"a": "(list of 3)"},
		`{"key":"k","header":"h","on":true}`: {"key": "k", "header": "h", "on": "true"},
		`{"key":"k","value":"v"}`:            {"k": "v"},
		`{"a":1.10,"A":1e400}`:               {"a": "1.10", "A": "1e400"},
	} {
		if d, err := loadAsTold([]byte(text)); err != nil || !maps.Equal(valuesOf(d), want) {
			t.Errorf("%q: %q, %v", text, valuesOf(d), err)
		}
	}
}

func TestCollectionsAreNamedAndNotStored(t *testing.T) {
	for _, text := range []string{
		"q\t(list of 3)\n",
		`{"key":"q","length":3,"revision":4,"type":"list","value":""}`,
		`{"field":"f","key":"q","type":"hash","value":"v"}{"field":"g","key":"q","type":"hash","value":"v"}`,
		`{"kind":"set","key":"q","value":"v"}{"kind":"set","key":"q","revision":3}`,
		"key,type,value\nq,zset,\n",
	} {
		if d, err := loadAsTold([]byte(text)); err != nil || len(d.pairs) > 0 || len(d.problems) != 1 || !strings.HasPrefix(d.problems[0], "q: ") {
			t.Errorf("%q: %+v, %v", text, d, err)
		}
	}
}

func TestWhatIsNoKeyIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"key,value,note\na,1,60\n": `left out: ["note"]`,
		"Title\nkey,value\n":       `left out: "Title"`,
	} {
		if d, err := load([]byte(text)); err != nil || !strings.Contains(strings.Join(d.warnings, ""), want) {
			t.Errorf("%q: %q, %v", text, d.warnings, err)
		}
	}
}

func TestAmbiguousFileIsRefusedUntilItsFormatIsNamed(t *testing.T) {
	const edited = "[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"true\"\n\t}\n]\n"
	for _, c := range []struct{ text, format, value string }{
		{`[{"Key":"a","Flags":0,"Value":"5432","Session":""},{"Key":"b","Flags":0,"Value":"test"}]`, formatLines, "5432"},
		{`[{"Key":"a","LockIndex":0,"Value":"deadbeef"},{"Key":"b","LockIndex":0,"Value":"c2VjcmV0cw=="}]`, formatLines, "deadbeef"},
		{`[{"key":"a","flags":0,"value":"blog"}]`, formatLines, "blog"}, // it decodes to text
		{`[{"key":"a","flags":0,"value":"myPass12"}]`, formatLines, "myPass12"},
		{`[{"key":"a","value":"AP8="}]`, formatConsul, "\x00\xff"},
		{`[{"key":"a","value":"YQ=="}]`, formatConsul, "a"},
		{"key\tvalue\nb\t{\"max\":5}\na\t\"text\"\n", formatRawTSV, `"text"`},
		{"key\tvalue\nb\t12\" pizza\na\t\"text\"\n", formatTSV, "text"},
		{"key\tvalue\na\t\"Hi\", she said\n", formatRawTSV, `"Hi", she said`},
		{"key|value\na|\"open\nb|2\n", formatRawTSV, `"open`},
		{edited, formatLines, "true"},
		{edited, formatConsul, "\xb6\xbb\x9e"},
		{`{"key":"a","value":"YQ=="}`, formatLines, "YQ=="},
		{`{"key":"a","value":"YQ=="}`, formatConsul, "a"},
		{"key,value\na,1.23457E+11\n", formatCSV, "1.23457E+11"},
		{"Option\tContents\na\t1\n", formatList, "1"},
		{`{"kind":"set","key":"a","value":"1"}`, formatLines, "1"},
		{`{"key":"YQ==","value":"MQ==","encoding":"base64"}`, formatLines, "1"},
	} {
		if d, err := load([]byte(c.text)); !strings.Contains(fmt.Sprint(err), "--format "+c.format) {
			t.Errorf("%q is read as %q: %v", c.text, valuesOf(d), err)
		}
		if d, err := loadAs([]byte(c.text), c.format); err != nil || valuesOf(d)["a"] != c.value {
			t.Errorf("%q with --format %s: %q, %v", c.text, c.format, valuesOf(d), err)
		}
	}
}

func TestExportedBytesWhoseBase64IsAWordComeBack(t *testing.T) {
	for _, value := range []string{"\xb6\xbb\x9e", "nZ ", "\x00\xff\n"} { // true, blog and AP8K
		if d, err := load(exported(t, formatConsul, "", []pair{{key: "a", value: []byte(value)}})); err != nil || valuesOf(d)["a"] != value {
			t.Errorf("%q comes back as %q: %v", value, valuesOf(d), err)
		}
	}
}

func tarOf(name string) string {
	var b strings.Builder
	w := tar.NewWriter(&b)
	_ = w.WriteHeader(&tar.Header{Name: name}) // a builder takes everything
	_ = w.Close()
	return b.String()
}

func TestOtherFilesAreNamedAsWhatTheyAre(t *testing.T) {
	whole := string(packed("key,value\na,1\n", ".gz"))
	for text, want := range map[string]string{
		"REDIS0010\xfa\x09redis-ver":                "an RDB file",
		"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n":         "append-only file",
		string(packed(tarOf("meta.json"), ".gz")):   "snapshot of Consul",
		string(packed(tarOf("b/MANIFEST"), ".zst")): `this is a backup: use "raftcask restore"`,
		tarOf("notes"): "tar archive",
		strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed": "snapshot of etcd",

		"RCASKSEG\x01":                "one file of a backup",
		"PK\x03\x04":                  "workbook",
		"\xd0\xcf\x11\xe0":            "workbook",
		"# settings\napp:\n  a: 1\n":  "YAML",
		"[db]\nhost = a\n":            "bad JSON",
		"item,price\na,1\n":           "a header with the columns key and value",
		"k\x00e\x00y\x00":             "UTF-16 without a byte order mark",
		"\ufeffkey,value\na,\xe9\n":   "this is not UTF-8",
		"\x89PNG\x00":                 "binary",
		`{"error":"no leader"}`:       "error message",
		whole[:len(whole)-4]:          "cannot be read to its end",
		"\xff\xfea\x00\n\x00\x3d\xd8": "line 2 has half of a character",
		"a,1\nb,2\n":                  "below the line key,value",
		"key,value\na,Caf\xe9\n":      "line 2, column 6: this is not UTF-8",
		"key,value\na,1\n\nb,1,5\n":   `line 4, column 1: the cell "5" is in no column`,
		"key,value\na,\"1\nb,2\n":     "line 2, column 1: the quotes",
		"key,value\na\n":              "has no value",
		"key,value,Value\n":           "two columns",
		"key,value,flags\na,1,x\n":    "whole number",
		`{"db":{"host":"a"}}`:         "without nesting",
		`{"a":"1","a":"2"}`:           "line 1, column 2 too",
		`{"key":"a","revision":3}`:    "--values",
		`[{"key":"a","flags":0,"value":"YQ=="},{"key":"b","value":"true"}]`: "does not decode to text",
		`{"key":"a","value":"1"}` + "\n{a}":                                 "line 2, column 2: bad JSON",
		`{"file":"1.seg","offset":64,"op":"put","index":1,"bytes":9}`:       "cask dump",

		string(packed(strings.Repeat(" ", 1<<20+1), ".gz")): "longer than 1MiB",
	} {
		if _, err := load([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %s", text, err, want)
		}
	}
}

func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestDataOfDatabasesIsNotStoredAsKeys(t *testing.T) {
	for want, files := range map[string]map[string]string{
		"this is a backup":   {"MANIFEST": "raftcask manifest 1", "LOCK": ""},
		"raftcask restore":   {"HISTORY": "raftcask history 1\n"},
		"left out":           {"monday/MANIFEST": "raftcask manifest 1"},
		"salvage":            {"1.seg": "RCASKSEG"},
		"of a node":          {"identity.json": "{}", "groups/0000/x": ""},
		"directory of Redis": {"dump.rdb": "REDIS0011\xfa"},
		"directory of etcd":  {"member/snap/db": ""},
	} {
		c := newCluster(t)
		if code, _, stderr := c.output(t.Context(), "import", writeFiles(t, files)); code != cli.ExitFailed || c.Len() != 0 || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, %q, %s", want, code, c.keys(), stderr)
		}
	}
}

func TestCheckoutIsImportedWithoutItsRepository(t *testing.T) {
	c, dir := newCluster(t), writeFiles(t, map[string]string{".git/config": "", "a/.DS_Store": "", "MANIFEST": "m", "HISTORY": "h"})
	code, sum, stderr := c.run(t.Context(), t, "import", dir)
	if code != cli.ExitDone || sum.Skipped != 0 || !maps.Equal(c.keys(), map[string]string{"MANIFEST": "m", "HISTORY": "h"}) {
		t.Errorf("exit code %d, %q, %s", code, c.keys(), stderr)
	}
}

func TestVerifyComparesAFile(t *testing.T) {
	c, dir := newCluster(t), writeFiles(t, map[string]string{"old": "key,value\na,1\nb,2\nc,3\n", "new": `{"a":1,"b":"two","d":4}`})
	if code, _, stderr := c.output(t.Context(), "import", filepath.Join(dir, "old")); code != cli.ExitDone {
		t.Fatal(stderr)
	}
	code, sum, stderr := c.run(t.Context(), t, "verify", filepath.Join(dir, "new"), "--exact")
	for _, want := range []string{"different: b", "missing: d", "extra: c"} {
		if code != cli.ExitFailed || sum.Files != 1 || sum.Problems != 3 || !strings.Contains(stderr, want) {
			t.Errorf("exit code %d, %+v, %s", code, sum, stderr)
		}
	}
}

func exported(t *testing.T, format, packing string, pairs []pair) []byte {
	t.Helper()
	var b bytes.Buffer
	e := newFileExport(&b, format, packing)
	for _, p := range pairs {
		if err := e.add(p); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.end(nil); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

var awkward = []string{"=1+1", " @a", "+1", "-2+3", "-5", "a;=1", "a\n=1", "\t=1", "'=1", "a\r\nb", "a\nb", `"q", x`, "007", "é", "key", "#", " ", "\x00", "base64:YQ==", "#N/A", "1.5E+11"}

func TestExportsImportBackUnchanged(t *testing.T) {
	for _, format := range []string{"consul", "jsonl", "csv", "tsv", "map"} {
		pairs := []pair{{key: "empty"}}
		for _, text := range awkward {
			pairs = append(pairs, pair{key: text, value: []byte(text)})
		}
		if format != "map" {
			pairs = append(pairs, pair{key: "flags", value: []byte("true"), flags: 1<<64 - 1}, pair{key: "binary", value: []byte("\xfb\xff")})
		}
		if format != "map" && format != "consul" {
			pairs = append(pairs, pair{key: "\xff"}, pair{key: "\ufffd"})
		}
		for _, packing := range []string{"", ".gz", ".zst"} {
			if d, err := load(exported(t, format, packing, pairs)); err != nil || fmt.Sprint(d.pairs) != fmt.Sprint(pairs) || d.warnings != nil {
				t.Errorf("%s%s: %q, %q, %v", format, packing, valuesOf(d), d.warnings, err)
			}
		}
	}
}

func TestNameOfAFileNeverBecomesADirectory(t *testing.T) {
	for dest, want := range map[string]string{
		"k.json": "consul", "K.CSV": "csv", "k.jsonl.gz": "jsonl.gz", "-": "consul", "v1.2": "", "k.yaml/": "",
		"k.yaml": "refused", "k.gz": "refused", "k.csv.bz2": "refused", "k.xlsx": "refused",
	} {
		format, packing, err := chooseFormat(dest, "")
		if err != nil {
			format = "refused"
		}
		if format+packing != want {
			t.Errorf("%s: %s%s", dest, format, packing)
		}
	}
}

func TestDirectoryRefusesKeysThatWouldNotComeBackWhole(t *testing.T) {
	dir := t.TempDir()
	to, err := openTree(dir, "app/")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = to.end(nil) }()
	for want, p := range map[string]pair{
		"cannot hold flags": {key: "app/a", flags: 7}, "an expiry time": {key: "app/b", expiry: expiry{atMillis: 1}},
		"ends in /": {key: "app/"}, "--exclude '*/'": {key: "app/db/"}, "--prefix app//": {key: "app//x"},
	} {
		if err := to.add(p); !isProblem(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", p.key, err)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("%v, %v", entries, err)
	}
}

func TestTableWithTheColumnNameOrSettingIsRead(t *testing.T) {
	for _, header := range []string{"name,value", "Setting,Value", "keys,values"} {
		d, err := parseDump([]byte(header+"\na,1\n"), "", "", maxValueBytes)
		if err != nil || len(d.pairs) != 1 || d.pairs[0].key != "a" || string(d.pairs[0].value) != "1" {
			t.Errorf("%s: got %v, %v", header, d.pairs, err)
		}
	}
}
