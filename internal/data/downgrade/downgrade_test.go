package downgrade

import "testing"

func TestWhenTheDowngradeWindowCloses(t *testing.T) {
	const day, now = 86_400_000, 100 * 86_400_000
	waits := func(days int64) Member {
		return Member{Upgrade: &Upgrade{Level: 6, Since: now - days*day}, BootstrapMember: true}
	}
	born := func(founder bool) Member {
		return Member{Upgrade: &Upgrade{Level: 6, Born: true}, BootstrapMember: founder}
	}
	for name, c := range map[string]struct {
		level    int
		members  []Member
		cause    string
		daysLeft int64
	}{
		"the last upgrade counts":      {5, []Member{waits(30), waits(2), waits(9)}, "", 5},
		"a week has passed":            {5, []Member{waits(30), waits(7)}, timeIsUp, 0},
		"one does not know the time":   {5, []Member{waits(30), {Upgrade: &Upgrade{Level: 6}}}, "", 7},
		"one has promised":             {5, []Member{waits(1), {Upgrade: &Upgrade{Level: 6}, Promised: 6}}, interrupted, 0},
		"a new cluster":                {0, []Member{born(true), born(false)}, newCluster, 0},
		"a new cluster, partly of 0.7": {0, []Member{born(true), {BootstrapMember: true}}, newCluster, 0},
		"a new node joins 0.2":         {0, []Member{waits(1), born(false)}, "", 7},
		"new nodes have replaced 0.2":  {0, []Member{born(false), born(false)}, "", 7},
		"a founder was held at 5":      {5, []Member{born(true), born(true)}, "", 7},
	} {
		cause, until := Decide(c.level, c.members, now)
		if cause != c.cause || cause == "" && until != now+c.daysLeft*day {
			t.Errorf("%s: %q, and %d ms left; want %q, and %d days", name, cause, until-now, c.cause, c.daysLeft)
		}
	}
}

func TestOnlyAnotherVersionBeginsTheWaitAgain(t *testing.T) {
	u := Upgrade{Level: 6, Since: 1000, Term: 4}
	if got := u.Resume(6, 4, true); got != u {
		t.Errorf("after a restart: %+v", got)
	}
	if got := u.Resume(6, 5, true); got.Since != 0 {
		t.Errorf("after a rollback: %+v", got)
	}
	if got := u.Resume(7, 4, true); got != (Upgrade{Level: 7}) {
		t.Errorf("after another upgrade: %+v", got)
	}
}
