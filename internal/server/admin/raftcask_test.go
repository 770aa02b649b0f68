package admin

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
)

// TestUnknownChangeIsNotCalledRefused: if a removal seems refused, an operator may remove another
// node. Then both could be gone.
func TestUnknownChangeIsNotCalledRefused(t *testing.T) {
	for err, want := range map[error]string{
		fmt.Errorf("%w: leadership was lost", cluster.ErrUnknown): "UNKNOWN the change may or may not have been made: leadership was lost",
		cluster.ErrNoLeader:           "CLUSTERDOWN not applied: ",
		errors.New("n9 is no member"): "ERR refused: n9 is no member",
	} {
		if got := refusal(changeError(err)).Text(); !strings.HasPrefix(got, want) {
			t.Errorf("%v: %q", err, got)
		}
	}
}

// TestEverySubcommandHasARowAndAnAnswer holds the table of this package against that of package
// command.
func TestEverySubcommandHasARowAndAnAnswer(t *testing.T) {
	elsewhere := map[string]bool{"backup-log": true, "backup-read": true, "help": true, "profile": true, "queues": true, "read": true, "readmode": true}
	spec, _ := command.Find([]byte("raftcask"))
	for _, sub := range spec.Subs {
		name := strings.TrimPrefix(sub.Name, "raftcask|")
		if _, answered := subcommands[name]; answered == elsewhere[name] {
			t.Errorf("%s has no answer, or two", sub.Name)
		}
	}
	if rows := len(spec.Subs) - len(elsewhere); rows != len(subcommands) {
		t.Errorf("%d rows, %d answers", rows, len(subcommands))
	}
}
