package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestJobsAreCountedAsLostWrongLateOrRepeated(t *testing.T) {
	start := time.Unix(100, 0)
	a := &app{dir: t.TempDir(), enqueued: strings.Fields("busy1 busy12 busy-retry13 busy-later14 busy15 busy16 busy17 busy18")}
	a.beat = "celery beat"
	for name, runs := range map[string]string{
		"busy-later14": "139.0\n", // scheduled, and so not late
		"busy15":       "140.0\n", // late
		"busy16":       "101.0\n",
		"busy17":       "102.0\n107.5\n",
		"busy18":       "150.0\n", // after a pause of all jobs
		"wrong":        "busy16 has failed\nbusy16 is stored as FAILURE\nbusy99 was never acknowledged\n",
	} {
		if err := os.WriteFile(filepath.Join(a.dir, name), []byte(runs), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := a.count(`{"id": "busy12"} {"id": "busy-retry13.a"}`, []span{{start, start.Add(10 * time.Second)}})
	want := count{
		jobs: 8, lost: []string{"busy1"}, wrong: []string{"busy16 has failed"}, hung: []string{"beat has stopped"},
		late: 1, parked: 2, twice: 1, pauses: []time.Duration{5500 * time.Millisecond},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v: %v", got, want, err)
	}
}

func TestBrokenPartLeavesTheOtherResults(t *testing.T) {
	o, err := parse([]string{"-dir", t.TempDir(), "-only", "sentinels/kill"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	r := &report{options: o, cells: o.cells()}
	r.cells[0].counts[0] = count{twice: 600, pauses: make([]time.Duration, 50)}
	r.runPart(t.Context(), "raftcask/sentinels/kill", io.Discard, func(string) error { return errors.New("no master") })
	r.cells[1].counts[0] = count{twice: 1, pauses: make([]time.Duration, 2)}
	for _, want := range []string{
		"**Failed:** raftcask/sentinels/kill: no master",
		"| **0 / 0 / 0** in 50 failures | 0 in 50: met |",
		"| **1.20** | 1: missed |",
		"| Sidekiq | kill -9 | ran twice | 0.50 | 12.00 |",
	} {
		if text := r.markdown(""); !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestDeploysAreCountedApartFromFailuresOfTheStore(t *testing.T) {
	o, err := parse([]string{"-only", "haproxy/(deploy|kill)"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	r := &report{options: o, cells: o.cells()}
	kills, deploys := r.cells[0], r.cells[1]
	deploys.counts[2] = count{jobs: 90, lost: []string{"busy1"}, pauses: make([]time.Duration, 10)}
	kills.counts[2] = count{pauses: make([]time.Duration, 45)}
	for _, want := range []string{"| **0 / 0 / 0** in 45 failures | 0 in 50: too few failures |", "| RQ | HAProxy | raftcask | 10 | 90 | **1** |"} {
		if text := r.markdown(""); !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestRunKeepsTheHalfOfThePageThatItDoesNotMeasure(t *testing.T) {
	for only, kept := range map[string]string{"cost": "OLD failures", "kill": "OLD costs"} {
		o, err := parse([]string{"-only", only}, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		text := (&report{options: o}).markdown("OLD failures" + costHeading + "OLD costs")
		if !strings.Contains(text, kept) || strings.Count(text, "OLD") != 1 {
			t.Errorf("-only %s must keep just %q:\n%s", only, kept, text)
		}
	}
}

func TestManualNamesTheServersOfTheNetwork(t *testing.T) {
	t.Chdir("..")
	if _, err := printedUsers(); err != nil {
		t.Error(err)
	}
	if config, err := proxyConfig(); !strings.Contains(config, "bind "+proxyHost.Addr(sentinelPort)) {
		t.Errorf("HAProxy does not listen on its host: %v\n%s", err, config)
	}
	for _, l := range libraries {
		if code, err := viaHAProxy.settings(l); !strings.Contains(code, proxyHost.IP()) {
			t.Errorf("the settings for %s do not name HAProxy: %v", l.name, err)
		}
		code, err := viaSentinels.settings(l)
		for _, want := range []string{host(0).IP(), sentinelPort, "mymaster", "REDIS_CA", "REDIS_PASSWORD"} {
			if !strings.Contains(code, want) {
				t.Errorf("the settings for %s lack %s: %v", l.name, want, err)
			}
		}
	}
}

// The manual prints each library's settings twice, so a change could reach only one of the copies.
func TestListingsForHAProxyDifferOnlyInLinesWithItsAddress(t *testing.T) {
	t.Chdir("..")
	for _, l := range libraries {
		direct, err1 := viaSentinels.listing(l)
		proxied, err2 := viaHAProxy.listing(l)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		want, got := strings.Split(direct, "\n"), strings.Split(proxied, "\n")
		if l.name == "Sidekiq" { // it has no Sentinels behind HAProxy
			want = slices.DeleteFunc(want, func(line string) bool { return strings.HasPrefix(line, "nodes = ") })
		}
		agree := func(direct, proxied string) bool { return direct == proxied || strings.Contains(proxied, "10.0.0.10") }
		if !slices.EqualFunc(want, got, agree) {
			t.Errorf("the listings for %s differ:\n%s\n%s", l.name, direct, proxied)
		}
	}
}
