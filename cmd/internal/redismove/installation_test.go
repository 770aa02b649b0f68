package redismove

import (
	"fmt"
	"strings"
	"testing"
)

func TestOnlyAMajorityOfSentinelsNamesTheMaster(t *testing.T) {
	says := func(port, epoch, id, flags string) opinion {
		return opinion{others: make([]any, 2), master: map[any]any{"ip": "h", "port": port, "config-epoch": epoch, "runid": id, "flags": flags}}
	}
	old, promoted := says("1", "9", "old", "master"), says("2", "10", "new", "master")
	for want, opinions := range map[string][]opinion{
		"<nil>":                {old, old},
		"only 1 of 3":          {old},
		"made h:2 the master":  {old, old, promoted},
		"replacing the master": {old, old, says("1", "9", "old", "master,failover_in_progress")},
		"have not reached":     {old, says("2", "10", "", "master")},
		"another server at":    {says("1", "9", "remote", "master"), says("1", "9", "remote", "master")},
	} {
		byID := map[string]opinion{}
		for i, o := range opinions {
			byID[fmt.Sprint(i)] = o
		}
		v, err := decide(byID, nil)
		if err == nil {
			err = v.check("h:1", state{"run_id": "old"})
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// A queue may have few keys, so a failover can halve their number without any loss.
func TestOnlyAReplicaThatHadAllDataSucceedsItsMaster(t *testing.T) {
	last := parseState("master_replid:a\nmaster_repl_offset:100")
	for info, want := range map[string]bool{
		"master_replid:b\nmaster_replid2:a\nsecond_repl_offset:101": true,
		"master_replid:b\nmaster_replid2:a\nsecond_repl_offset:50":  false,
		"master_replid:b\nmaster_replid2:c\nsecond_repl_offset:900": false,
	} {
		if parseState(info).succeeds(last) != want {
			t.Errorf("%q: want %v", info, want)
		}
	}
}
