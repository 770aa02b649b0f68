package redismove

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// Returned is the result of FromBackup. After a dry run, it says what would have happened. In JSON,
// a listing adds the field "listed".
type Returned struct {
	Keys      int64              `json:"keys"`     // brought back whole, or equal in the cluster
	Equal     int64              `json:"equal"`    // the part of Keys that the cluster had already
	Merged    int64              `json:"merged"`   // exist in the cluster, and now have the backup's members too
	Kept      int64              `json:"kept"`     // differ in the cluster, and were left as they are
	Leased    int64              `json:"leased"`   // left out, because they belonged to a lease
	Problems  int64              `json:"problems"` // stderr has a line for each
	DryRun    bool               `json:"dry_run"`
	Databases []ReturnedDatabase `json:"databases"` // those in which keys were selected
}

// ReturnedDatabase counts the keys of one database as Returned does.
type ReturnedDatabase struct {
	From   int   `json:"from"`
	To     int   `json:"to"`
	Keys   int64 `json:"keys"`
	Merged int64 `json:"merged"`
}

// ReturnedKey is what became of one key.
type ReturnedKey struct {
	Database  int    `json:"db"` // in the cluster, as the key's name is
	Key       string `json:"key,omitempty"`
	KeyBase64 []byte `json:"key_base64,omitempty"` // in place of a key that is not UTF-8
	Type      string `json:"type"`
	Action    string `json:"action"`
	Detail    string `json:"detail,omitempty"` // for people
}

// These are the values of ReturnedKey.Action. Only a dry run tells the first three apart.
const (
	actionRestored = "restored"
	actionReplaced = "replaced"
	actionEqual    = "equal"
	actionMerged   = "merged"
	actionKept     = "kept"
	actionLeased   = "leased"
)

// actionWords has the text for each action: after a real run, and after a dry one.
var actionWords = map[string][2]string{
	actionRestored: {"brought back", "would bring back"},
	actionReplaced: {"replaced", "would replace"},
	actionEqual:    {"equal already", "equal already"},
	actionMerged:   {"merged", "would merge"},
	actionKept:     {"left out", "would leave out"},
	actionLeased:   {"left out", "would leave out"},
}

func wordsFor(action string, dryRun bool) string {
	if dryRun {
		return actionWords[action][1]
	}
	return actionWords[action][0]
}

// note counts a key, and lists it unless the cluster now has it as the backup does.
func (r *restorer) note(k *key, action, detail string) {
	switch action {
	case actionMerged:
		r.result.Merged++
	case actionKept:
		r.result.Kept++
	case actionLeased:
		r.result.Leased++
	default:
		r.result.Keys++
		if action == actionEqual {
			r.result.Equal++
		}
		if !r.DryRun {
			return
		}
	}
	listed := ReturnedKey{Database: r.route.To, Key: k.stored, Type: k.kind, Action: action, Detail: detail}
	if !utf8.ValidString(k.stored) {
		listed.Key, listed.KeyBase64 = "", []byte(k.stored)
	}
	r.listing.add(listed)
}

// listing prints the keys that were merged or left out, or all keys of a dry run, and then the
// result. It prints each key when that is done, because there may be millions.
type listing struct {
	out    *bufio.Writer
	output cli.Output
	dryRun bool
	comma  string // stands before the next key in JSON
	err    error  // of the first write that has failed
}

func newListing(w io.Writer, output cli.Output, dryRun bool) *listing {
	l := &listing{out: bufio.NewWriter(w), output: output, dryRun: dryRun}
	if output == cli.JSON {
		l.printf("{\n  \"listed\": [")
	}
	return l
}

func (l *listing) printf(format string, args ...any) {
	_, err := fmt.Fprintf(l.out, format, args...)
	l.err = cmp.Or(l.err, err)
}

func (l *listing) add(k ReturnedKey) {
	if l.output == cli.JSON {
		encoded, err := json.Marshal(k)
		l.printf("%s\n    %s", l.comma, encoded)
		l.comma, l.err = ",", cmp.Or(l.err, err)
		return
	}
	if k.Detail != "" {
		k.Detail = ": " + k.Detail
	}
	l.printf("%s: database %d, %s %q%s\n", wordsFor(k.Action, l.dryRun), k.Database, k.Type, k.Key+string(k.KeyBase64), k.Detail)
}

// end prints the result. In JSON, its fields continue the object that has the keys.
func (l *listing) end(result *Returned) error {
	var printed bytes.Buffer
	if err := l.output.Print(&printed, result); err != nil {
		return err
	}
	if l.output == cli.JSON {
		l.printf("\n  ],")
		printed.Next(len("{"))
	}
	l.printf("%s", &printed)
	return cmp.Or(l.err, l.out.Flush())
}

// WriteText is part of cli.Result.
func (r *Returned) WriteText(w io.Writer) error {
	out := bufio.NewWriter(w) // it keeps an error for its Flush
	for _, db := range r.Databases {
		fmt.Fprintf(out, "database %d of the backup: %s into database %d\n", db.From, cli.Counted(db.Keys+db.Merged, "key"), db.To)
	}
	fmt.Fprint(out, wordsFor(actionRestored, r.DryRun), " ", cli.Counted(r.Keys, "key"))
	if r.Equal > 0 {
		fmt.Fprintf(out, ", %d of them equal already", r.Equal)
	}
	if r.Merged > 0 {
		fmt.Fprintf(out, ", and %s %d", wordsFor(actionMerged, r.DryRun), r.Merged)
	}
	fmt.Fprint(out, "; ", cli.Counted(r.Problems, "problem"))
	if r.Kept > 0 {
		const advice = "name one with --db and --key, and give --merge or --replace; or leave it out with --exclude"
		fmt.Fprintf(out, "; %s %s that the cluster has: %s", wordsFor(actionKept, r.DryRun), cli.Counted(r.Kept, "key"), advice)
	}
	if r.Leased > 0 {
		fmt.Fprintf(out, "; %s %s with a lease, which --exclude can name", wordsFor(actionLeased, r.DryRun), cli.Counted(r.Leased, "key"))
	}
	fmt.Fprintln(out)
	return out.Flush()
}
