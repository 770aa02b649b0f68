package redismove

import (
	"bufio"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// Returned is the result of FromBackup. After a dry run, it says what would have happened.
type Returned struct {
	Keys      int64              `json:"keys"`     // brought back whole
	Merged    int64              `json:"merged"`   // exist in the cluster, and now have the backup's members too
	Kept      int64              `json:"kept"`     // exist in the cluster, and were left as they are
	Problems  int64              `json:"problems"` // stderr has a line for each
	DryRun    bool               `json:"dry_run"`
	Databases []ReturnedDatabase `json:"databases"` // those in which keys were selected
	// Listed has the keys that were merged or left out; after a dry run, all keys.
	Listed []ReturnedKey `json:"listed"`
}

// ReturnedDatabase counts the keys of one database that were brought back whole.
type ReturnedDatabase struct {
	From int   `json:"from"`
	To   int   `json:"to"`
	Keys int64 `json:"keys"`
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

// These are the values of ReturnedKey.Action. Only a dry run tells the first two apart.
const (
	actionRestored = "restored"
	actionReplaced = "replaced"
	actionMerged   = "merged"
	actionKept     = "kept"
	actionLeased   = "leased"
)

// actionWords has the text for each action: after a real run, and after a dry one.
var actionWords = map[string][2]string{
	actionRestored: {"brought back", "would bring back"},
	actionReplaced: {"replaced", "would replace"},
	actionMerged:   {"merged", "would merge"},
	actionKept:     {"left out", "would leave out"},
	actionLeased:   {"left out", "would leave out"},
}

// note counts a key, and lists it unless it has simply come back.
func (r *restorer) note(k *key, action, detail string) {
	switch action {
	case actionMerged:
		r.result.Merged++
	case actionKept:
		r.result.Kept++
	case actionRestored, actionReplaced:
		r.result.Keys++
		if !r.DryRun {
			return
		}
	}
	listed := ReturnedKey{Database: r.route.To, Key: k.stored, Type: k.kind, Action: action, Detail: detail}
	if !utf8.ValidString(k.stored) {
		listed.Key, listed.KeyBase64 = "", []byte(k.stored)
	}
	r.result.Listed = append(r.result.Listed, listed)
}

// WriteText is part of cli.Result.
func (r *Returned) WriteText(w io.Writer) error {
	out, mood := bufio.NewWriter(w), 0 // out keeps an error for its Flush
	if r.DryRun {
		mood = 1
	}
	for _, k := range r.Listed {
		fmt.Fprintf(out, "%s: database %d, %s %q", actionWords[k.Action][mood], k.Database, k.Type, k.Key+string(k.KeyBase64))
		if k.Detail != "" {
			fmt.Fprint(out, ": ", k.Detail)
		}
		fmt.Fprintln(out)
	}
	for _, db := range r.Databases {
		fmt.Fprintf(out, "database %d of the backup: %s into database %d\n", db.From, cli.Counted(db.Keys, "key"), db.To)
	}
	fmt.Fprint(out, actionWords[actionRestored][mood], " ", cli.Counted(r.Keys, "key"))
	if r.Merged > 0 {
		fmt.Fprintf(out, ", and %s %d", actionWords[actionMerged][mood], r.Merged)
	}
	fmt.Fprint(out, "; ", cli.Counted(r.Problems, "problem"))
	if r.Kept > 0 {
		fmt.Fprintf(out, "; %s %s that the cluster has: name one with --db and --key, and give --merge or --replace", actionWords[actionKept][mood], cli.Counted(r.Kept, "key"))
	}
	fmt.Fprintln(out)
	return out.Flush()
}
