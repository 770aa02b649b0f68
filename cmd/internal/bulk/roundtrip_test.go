package bulk

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// pieces are what keys and values are made of: all that means something in one of the forms.
var pieces = strings.Split("key,value,name,flags,type,error,kind,reset,header,kvs,a,é,5,-1,-5.5,SUM(1),=,+,-,@,＝,#,# ,sep=,base64:,YQ==,true,"+
	"(list of 3),{,},[,],:,\\,',\",\"\",;,|, ,\t,\n,\r,\r\n,\u00a0,\u2028,\ufeff,\ufffd,\x00,\xff,/", ",")

func seeded(t *testing.T) *rand.Rand {
	return rand.New(rand.NewPCG(seedtest.New(t), 0))
}

// randomPairs returns a few keys in order, as export reads them.
func randomPairs(rng *rand.Rand) (pairs []pair) {
	text := func(least int) string {
		var b strings.Builder
		for range least + []int{0, 0, 1, 4}[rng.IntN(4)] {
			if i := rng.IntN(len(pieces) + 2); i < len(pieces) {
				b.WriteString(pieces[i])
			} else {
				b.WriteString(",")
			}
		}
		return b.String()
	}
	for range rng.IntN(4) {
		pairs = append(pairs, pair{key: text(1), value: []byte(text(rng.IntN(2))), flags: []uint64{0, 0, 0, 7}[rng.IntN(4)]})
		pairs[len(pairs)-1].atMillis = []int64{0, 0, 0, 0, 1 << 42, 1<<63 - 1}[rng.IntN(6)]
	}
	if rng.IntN(10) == 0 {
		pairs = append(pairs, pair{key: "key", value: []byte("value")}, pair{key: "value", value: []byte(text(1))})
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return strings.Compare(a.key, b.key) })
	return slices.CompactFunc(pairs, func(a, b pair) bool { return a.key == b.key })
}

// writeAccepted exports the keys that the form can hold, and returns those.
func writeAccepted(t *testing.T, format string, pairs []pair) (file []byte, written []pair) {
	var b bytes.Buffer
	e := newFileExport(&b, format, "")
	for _, p := range pairs {
		if err := e.add(p); err == nil {
			written = append(written, p)
		} else if !isProblem(err) || format != formatConsul && format != formatMap {
			t.Fatalf("%s: %q: %v", format, p.key, err)
		}
	}
	if err := e.end(nil); err != nil {
		t.Fatal(err)
	}
	return b.Bytes(), written
}

func TestWhateverExportWritesComesBackEqual(t *testing.T) {
	rng := seeded(t)
	for range 3000 {
		pairs := randomPairs(rng)
		for _, format := range []string{formatConsul, formatLines, formatCSV, formatTSV, formatMap} {
			file, want := writeAccepted(t, format, pairs)
			for _, asked := range []string{"", format} {
				if len(file) == 0 { // then import goes by the name
					asked = format
				}
				d, err := parseDump(file, asked, "", 1<<10)
				if err != nil || fmt.Sprint(d.pairs) != fmt.Sprint(want) || len(want) > 0 && d.format != format {
					t.Fatalf("%s with --format %q: %q is read as %s: %q, %v", format, asked, file, d.format, valuesOf(d), err)
				}
			}
		}
	}
}

func TestExportOfNoKeysComesBack(t *testing.T) {
	c, dir := newCluster(t), writeFiles(t, map[string]string{"none.jsonl": "", "failed.json": ""})
	for name, want := range map[string]int{"none.jsonl": 0, "failed.json": 1} {
		if code, _, stderr := c.output(t.Context(), "import", dir+"/"+name); code != want {
			t.Errorf("%s: exit code %d, %s", name, code, stderr)
		}
	}
}

func TestLongestKeyComesBack(t *testing.T) {
	key := strings.Repeat("k", maxKeyBytes)
	file, _ := writeAccepted(t, formatCSV, []pair{{key: key, value: []byte("v")}})
	c, dir := newCluster(t), writeFiles(t, map[string]string{"k.csv": string(file)})
	for _, command := range []string{"import", "verify"} {
		if code, _, stderr := c.output(t.Context(), command, dir+"/k.csv"); code != 0 || c.keys()[key] != "v" {
			t.Errorf("%s: exit code %d, %.300s", command, code, stderr)
		}
	}
}

// TestNoExportedCellBeginsAFormula splits as a spreadsheet does that expects another separator, and
// so finds the quotes in the middle of its cells.
func TestNoExportedCellBeginsAFormula(t *testing.T) {
	begins := regexp.MustCompile(`^[\s"]*[-=+@＝]`)
	harmless := regexp.MustCompile(`^[\s"]*(-\d+(\.\d+)?|[-=+@＝])$`) // a number, or a sign by itself
	rng := seeded(t)
	for range 5000 {
		pairs := randomPairs(rng)
		for _, format := range []string{formatCSV, formatTSV} {
			file, _ := writeAccepted(t, format, pairs)
			for _, separator := range ",;\t| " {
				for _, cell := range strings.FieldsFunc(string(file), func(r rune) bool { return r == separator || r == '\n' }) {
					if begins.MatchString(cell) && !harmless.MatchString(cell) {
						t.Fatalf("split at %q, %q has the cell %q", separator, file, cell)
					}
				}
			}
		}
	}
}
