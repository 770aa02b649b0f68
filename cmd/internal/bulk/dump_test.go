package bulk

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	consulDump = "[\n\t{\n\t\t\"key\": \"app/größe\",\n\t\t\"flags\": 18446744073709551615,\n\t\t\"value\": \"AP8K\"\n\t},\n" +
		"\t{\n\t\t\"key\": \"app/\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"\"\n\t}\n]\n"
	etcdDump = `{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":5,"raft_term":2},"kvs":[` +
		`{"key":"L2EK/w==","create_revision":2,"mod_revision":2,"version":1,"value":"dg=="},` +
		`{"key":"ZW1wdHk=","create_revision":3,"mod_revision":3,"version":1},` +
		`{"key":"bG9jaw==","create_revision":4,"mod_revision":4,"version":1,"value":"bWU=","lease":7587869468135476485}],"count":3}` + "\n"
)

func inUTF16(text string, order binary.AppendByteOrder) (data []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return data
}

func TestDumpsAreReadHoweverTheyWereSaved(t *testing.T) {
	for text, want := range map[string]dump{
		consulDump: {format: formatConsul, pairs: []pair{{"p/app/größe", []byte("\x00\xff\n"), 1<<64 - 1, expiry{}}, {"p/app/", []byte{}, 0, expiry{}}}},
		etcdDump: {
			format:  formatEtcd,
			pairs:   []pair{{"p//a\n\xff", []byte("v"), 0, expiry{}}, {"p/empty", []byte{}, 0, expiry{}}},
			skipped: []string{"lock: it has a lease, so its owner must write it again"},
		},
		"[]\n":                      {format: formatLines},
		`{"header":{"revision":1}}`: {format: formatEtcd},
	} {
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		for form, data := range map[string][]byte{
			"plain": []byte(text), "BOM": []byte("\ufeff" + text), "CRLF": []byte(crlf), "blank lines": []byte("\n\n" + text + "\n "),
			"PowerShell": inUTF16("\ufeff"+crlf, binary.LittleEndian), "big-endian": inUTF16("\ufeff"+text, binary.BigEndian),
		} {
			got, err := parseDump(data, "", "p/", 10)
			if got.warnings = nil; err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%.20q, %s: %+v, %v", text, form, got, err)
			}
		}
	}
}

func TestBadDumpIsRefusedWithItsPlace(t *testing.T) {
	second := func(element string) string { return "[\n{\"key\":\"a\",\"value\":\"\"},\n  " + element + "\n]" }
	for text, want := range map[string]string{
		"":                                "it is empty",
		"key=value":                       "neither JSON nor a header",
		consulDump[:len(consulDump)-3]:    "line 11, column 3: the file ends too early",
		consulDump + consulDump:           "line 13, column 1: text follows",
		etcdDump + etcdDump:               "line 2, column 1: text follows",
		second(`{"key":"b" "value":""}`):  "line 3, column 14: bad JSON: invalid character",
		second(`{"key":"b","value":""},`): "line 3, column 25: bad JSON: invalid character ','",
		second(`{"key":"b","flags":0,"value":"x y"}`): `line 3, column 3: the value of "b" is not base64`,
		second(`{"key":"b"}`):                         `line 3, column 3: the key "b" has no value`,
		second(`{"value":""}`):                        "line 3, column 3: the key is missing",
		second(`"b"`):                                 "line 3, column 3: each key must be an object",
		second(`{"key":"a","value":""}`):              `line 3, column 3: the key "a" is at line 2, column 1 too`,
		second("{\"key\":\"\xf6\"}"):                  "line 3, column 11: this is not UTF-8",

		second(`{"key":"\ud800","value":""}`):                                           "line 3, column 11: bad JSON: invalid surrogate pair",
		second(`{"key":"b","value":"","flags":-1}`):                                     "the field flags must be a whole number",
		second(`{"key":"b","value":"","key":"c","value":""}`):                           `line 3, column 3: an object has the field "key" twice`,
		second(`{"key":"b","value":"","VALUE":"1"}`):                                    `an object has the field "VALUE" twice`,
		second(`{"key":"b","value":"","session":1}`):                                    "the field session must be text",
		second(`{"key":"b","flags":0,"value":""}`):                                      `only some rows have Consul's field "flags"`,
		`{"header":{},"kvs":[{"key":"YQ==","ttl":5}]}`:                                  `unknown field "ttl"`,
		second(`{"key":true,"value":""}`):                                               "a key must be text or a number",
		second(`{"key":"b","value":"","namespace":"x"}`):                                "namespace",
		second(`{"key":"b","flags":0,"value":"MDEyMzQ1Njc4OTA="}`):                      "has 11 bytes, the cluster's limit is 10",
		second(`{"key":"\u0000raftcask:users","value":""}`):                             "reserved",
		second(fmt.Sprintf(`{"key":%q,"value":""}`, strings.Repeat("k", 1<<16))):        "has 65536 bytes",
		`{"header":{},"kvs":[{"key":"YQ==","value":"YQ=="}],"more":true,"count":9}`:     "without --limit",
		`{"header":{},"count":9}`:                                                       "without --count-only",
		`{"header":{},"kvs":[{"key":"YQ==","value":"YQ=="},{"key":"a/b!","value":""}]}`: `line 1, column 51: the key "a/b!" is not base64`,
	} {
		if _, err := parseDump([]byte(text), "", "", 10); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80q: %v, want %s", text, err, want)
		}
	}
}

func TestDumpThatIsCutOffAnywhereEndsTooEarly(t *testing.T) {
	for _, whole := range []string{strings.TrimSpace(consulDump), strings.TrimSpace(etcdDump)} {
		for end := strings.IndexByte(whole, '"') + 1; end < len(whole); end++ {
			if text := whole[:end]; utf8.ValidString(text) {
				if _, err := parseDump([]byte(text), "", "", 10); err == nil || !strings.Contains(err.Error(), "the file ends too early") {
					t.Errorf("%q: %v", text, err)
				}
			}
		}
	}
}

func FuzzDump(f *testing.F) {
	f.Add([]byte(consulDump))
	f.Add([]byte(etcdDump))
	for _, seed := range []string{"title\nkey;value\na;\"b\"\n", "a\t\"b\"\n", `{"a":1}`, `{"kind":"set","key":"a","value":"b"}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		d, err := parseDump(data, "", "", 10)
		if err != nil && !strings.Contains(err.Error(), "line ") && !strings.Contains(err.Error(), "not a directory") {
			t.Errorf("no place: %v", err)
		}
		if err == nil && d.longestValue() > 10 {
			t.Error("a value is too long")
		}
		for format := range formatNames {
			if d, err := parseDump(data, format, "", 10); err == nil && formatNames[d.format] == "" {
				t.Errorf("--format %s gives the form %q", format, d.format)
			}
		}
	})
}
