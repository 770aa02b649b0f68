package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestEachSetUpShowsTLSAndIsMeasuredOrSaysSo(t *testing.T) {
	text, err := os.ReadFile("../../docs/" + clientsPage)
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	for _, section := range strings.Split(page, "\n### ")[1:] {
		section, _, _ = strings.Cut(section, "\n## ")
		heading, _, _ := strings.Cut(section, "\n")
		runs := slices.ContainsFunc(recipes, func(r recipe) bool { return r.heading == heading })
		if runs == strings.Contains(section, "Our tests do not run this set-up.") {
			t.Errorf("%q must either be in recipes, or say that our tests do not run it", heading)
		}
		if !strings.Contains(section, "\nWith TLS, ") {
			t.Errorf("%q lacks its form with TLS", heading)
		}
	}
	for _, r := range recipes {
		if !strings.Contains(page, "\n| "+r.link()+" |") {
			t.Errorf("the pauses of %s are missing: run make test-recipes RECIPES=-write", r.title)
		}
	}
}

func TestManualHasTheCodeOfEachRecipe(t *testing.T) {
	printed, err := readRecipes("../../docs", true)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range recipes {
		if usage := printed[r.name].Usage; r.subscribes && !strings.Contains(usage, "news") {
			t.Errorf("the subscriber of %s does not name its channel:\n%s", r.title, usage)
		}
	}
}

func TestLongPauseFailsOnlyItsOwnFault(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		a := &application{pauses: map[string][]time.Duration{}}
		succeedAfter := func(pauses ...time.Duration) {
			for _, pause := range pauses {
				time.Sleep(pause)
				_, _ = a.Write([]byte("\n"))
			}
		}
		succeedAfter(time.Hour, 16*time.Second, pace)
		if err := a.recordPause("first"); err == nil || a.pauses["first"][0] != 16*time.Second {
			t.Errorf("a pause of 16 s gives %v, %v", a.pauses, err)
		}
		succeedAfter(15*time.Second, pace)
		if err := a.recordPause("second"); err != nil {
			t.Error(err)
		}
	})
}

func TestTableHasTheMedianAndTheLongestPauseOfTheSlowestApplication(t *testing.T) {
	paused := func(as role, seconds ...int) *application {
		a := &application{recipe: recipes[0], role: as, pauses: map[string][]time.Duration{}}
		for _, s := range seconds {
			a.pauses["fault"] = append(a.pauses["fault"], time.Duration(s)*time.Second)
		}
		return a
	}
	all := []*application{paused(writer, 1, 7, 1), paused(writer, 3, 1, 2), paused(listener, 9, 9, 9)}
	if got := pauses(all, recipes[0], writer, "fault"); got != "3.0 (7.0)" {
		t.Errorf("got %s, want 3.0 (7.0)", got)
	}
}
