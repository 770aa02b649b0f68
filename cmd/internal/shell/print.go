package shell

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// printer prints replies in one of three forms.
type printer struct {
	to             io.Writer
	json, terminal bool
}

func (p printer) print(reply any) error {
	out := bufio.NewWriter(p.to) // keeps an error for its Flush
	switch text, isText := reply.([]byte); {
	case p.json:
		encoder := json.NewEncoder(out)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(asJSON(reply)) // these types can always be encoded
	case !p.terminal:
		writeRaw(out, reply)
	case isText && isPage(string(text)):
		fmt.Fprintln(out, strings.TrimRight(strings.ReplaceAll(string(text), "\r\n", "\n"), "\n"))
	default:
		writeForPeople(out, reply, "")
	}
	return out.Flush()
}

// indented spreads a reply that is JSON over several lines. It returns other replies as they are.
func indented(reply any) any {
	var page bytes.Buffer
	if text, _ := reply.([]byte); json.Indent(&page, text, "", "  ") == nil {
		return page.Bytes()
	}
	return reply
}

// isPage reports whether text is several lines that a terminal shows as they are, like those of INFO.
func isPage(text string) bool {
	joined := strings.NewReplacer("\r\n", "", "\n", "").Replace(text)
	return joined != text && joined != "" && cli.PlainOrQuoted(joined) == joined
}

// writeRaw writes each value on a line. A map is its keys and values in turn.
func writeRaw(w io.Writer, reply any) {
	switch v := reply.(type) {
	case nil:
		fmt.Fprintln(w)
	case []any:
		for _, item := range v {
			writeRaw(w, item)
		}
	case map[any]any:
		for _, key := range sortedKeys(v) {
			writeRaw(w, key)
			writeRaw(w, v[key])
		}
	default:
		fmt.Fprintln(w, scalarText(v))
	}
}

// writeForPeople numbers the items of lists. indent begins all lines but the first.
func writeForPeople(w io.Writer, reply any, indent string) {
	item := func(i int, label string, value any) {
		if i > 0 {
			fmt.Fprint(w, indent)
		}
		fmt.Fprint(w, label)
		writeForPeople(w, value, indent+strings.Repeat(" ", utf8.RuneCountInString(label)))
	}
	switch v := reply.(type) {
	case nil:
		fmt.Fprintln(w, "(nil)")
	case []any:
		if len(v) == 0 {
			fmt.Fprintln(w, "(empty)")
		}
		for i, value := range v {
			item(i, fmt.Sprintf("%*d) ", len(strconv.Itoa(len(v))), i+1), value)
		}
	case map[any]any:
		if len(v) == 0 {
			fmt.Fprintln(w, "(empty)")
		}
		for i, key := range sortedKeys(v) {
			item(i, cli.PlainOrQuoted(scalarText(key))+": ", v[key])
		}
	case error:
		fmt.Fprintln(w, "(error)", harmless(v.Error()))
	case string:
		fmt.Fprintln(w, harmless(v))
	default:
		text := scalarText(v)
		if text == "" || text[0] == '(' { // or it would look like no reply, or like one of the above
			fmt.Fprintln(w, strconv.Quote(text))
		} else {
			fmt.Fprintln(w, cli.PlainOrQuoted(text))
		}
	}
}

// harmless replaces the characters that would control a terminal.
func harmless(text string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return utf8.RuneError
		}
		return r
	}, text)
}

func scalarText(value any) string {
	switch v := value.(type) {
	case []byte:
		return string(v)
	case float64:
		if math.IsInf(v, 0) {
			return strings.TrimPrefix(strings.ToLower(fmt.Sprint(v)), "+")
		}
		if math.Abs(v) < 1e17 && v == math.Trunc(v) { // a time as a score
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
		text, _ := json.Marshal(v) // nothing for NaN, which no node sends
		return string(text)
	}
	return fmt.Sprint(value)
}

func sortedKeys(m map[any]any) []any {
	return slices.SortedFunc(maps.Keys(m), func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
}

// asJSON returns what JSON can hold. Bytes that are not UTF-8 become {"base64": …}, and a map with
// such a key becomes a list of pairs.
func asJSON(reply any) any {
	switch v := reply.(type) {
	case []byte:
		if utf8.Valid(v) {
			return string(v)
		}
		return map[string][]byte{"base64": v}
	case float64:
		if math.IsInf(v, 0) || math.IsNaN(v) {
			return scalarText(v)
		}
	case error:
		return map[string]string{"error": v.Error()}
	case []any:
		for i := range v {
			v[i] = asJSON(v[i])
		}
	case map[any]any:
		object, pairs, allText := map[string]any{}, []any{}, true
		for _, key := range sortedKeys(v) {
			name, value := scalarText(key), asJSON(v[key])
			object[name], pairs = value, append(pairs, []any{asJSON([]byte(name)), value})
			allText = allText && utf8.ValidString(name)
		}
		if allText {
			return object
		}
		return pairs
	}
	return reply
}
