package bulk

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// longPairs returns keys in order that fill more than one part.
func longPairs(t *testing.T) (pairs []pair) {
	rng := seeded(t)
	for i := range 40 {
		for _, p := range randomPairs(rng) {
			p.key = fmt.Sprintf("%02d/%s", i, p.key)
			pairs = append(pairs, p)
		}
		pairs = append(pairs, pair{key: fmt.Sprintf("%02d~", i), value: bytes.Repeat([]byte("a \"row\"\n\t},\n\t{"), partBytes/500)})
	}
	return pairs
}

func checkPiped(t *testing.T, file []byte) (*checkedDump, error) {
	s := new(sourceFile)
	t.Cleanup(s.close)
	if err := s.read(t.Context(), bytes.NewReader(file), ""); err != nil {
		return nil, err
	}
	return s.check(t.Context(), "", "", maxValueBytes)
}

func TestLongExportComesBackWithoutBeingLoaded(t *testing.T) {
	pairs := longPairs(t)
	for _, format := range []string{formatConsul, formatLines, formatCSV, formatTSV, formatMap} {
		file, want := writeAccepted(t, format, pairs)
		d, err := checkPiped(t, file)
		if err != nil || !d.inParts {
			t.Fatalf("%s is not read in parts: %v", format, err)
		}
		var got []pair
		err = d.each(func(p pair) error { got = append(got, p); return nil })
		same := func(a, b pair) bool {
			return a.key == b.key && a.flags == b.flags && a.expiry == b.expiry && bytes.Equal(a.value, b.value)
		}
		if err != nil || !slices.EqualFunc(got, want, same) {
			t.Errorf("%s: %d keys differ from the %d exported: %v", format, len(got), len(want), err)
		}
	}
}

func TestExportIsRecognizedWithAFirstKeyOfAnyLength(t *testing.T) {
	for i, format := range []string{formatConsul, formatLines, formatLines} {
		first := pair{key: strings.Repeat("\"é:\n", 20), flags: 7, expiry: expiry{atMillis: []int64{0, 0, 1}[i]}}
		file, _ := writeAccepted(t, format, []pair{first})
		for n := 30; n <= len(file); n++ {
			if exportedFormat(file[:n]) != format {
				t.Errorf("%q is not taken for %s", file[:n], format)
			}
		}
	}
}

func TestLongTableWithoutExpiryTimesIsNotLoaded(t *testing.T) {
	file := []byte("\ufeffkey,value,flags,key_base64,value_base64\n")
	for i := range 3 {
		file = fmt.Appendf(file, "%d,%s,0,,\n", i, strings.Repeat("v", partBytes))
	}
	if d, err := checkPiped(t, file); err != nil || !d.inParts || d.keys != 3 {
		t.Errorf("%v", err)
	}
}

func TestLongExportIsCheckedToItsEnd(t *testing.T) {
	file, _ := writeAccepted(t, formatLines, longPairs(t))
	last := fmt.Sprintf("line %d, column ", bytes.Count(file, []byte("\n"))+1)
	for added, want := range map[string]string{
		`{"key":"00~","value":""}`: last + `1: the key "00~" is at line`,
		`{"key":"z","val`:          last + "16: the file ends too early",
		`{"key":"0","value":""}`:   "<nil>", // out of order, but it fits into memory
	} {
		if _, err := checkPiped(t, append(file, added...)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("with %s: %v, want %s", added, err, want)
		}
	}
}

func TestExportedValuesThatLookLikeADatabaseComeBack(t *testing.T) {
	want := map[string]string{
		"dump": "REDIS0011\xfa\x00", "a/users": "user default on nopass ~* +@all\n", "b/request": "*1\r\n$4\r\nPING\r\n",
		"c/member/snap/db": "x", "d/node-id": "1", "d/raft/term": "2",
	}
	c, dir := newCluster(t), t.TempDir()
	to, err := openTree(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = to.end(nil) }()
	for key, value := range want {
		if err := to.add(pair{key: key, value: []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
	if code, _, stderr := c.output(t.Context(), "import", dir); code != 0 || !maps.Equal(c.keys(), want) {
		t.Errorf("exit code %d, the keys %q: %s", code, c.keys(), stderr)
	}
}
