package downgrade

import "testing"

func TestWhenTheDowngradeWindowCloses(t *testing.T) {
	const day, now = 86_400_000, 100 * 86_400_000
	waits := func(days int64) Member {
		return Member{Upgrade: &Upgrade{Level: 8, Since: now - days*day}, BootstrapMember: true}
	}
	born := func(founder bool) Member {
		return Member{Upgrade: &Upgrade{Level: 8, Born: true}, BootstrapMember: founder}
	}
	for name, c := range map[string]struct {
		level    int
		members  []Member
		cause    string
		daysLeft int64
	}{
		"the last upgrade counts":      {7, []Member{waits(30), waits(2), waits(9)}, "", 5},
		"a week has passed":            {7, []Member{waits(30), waits(7)}, timeIsUp, 0},
		"one does not know the time":   {7, []Member{waits(30), {Upgrade: &Upgrade{Level: 8}}}, "", 7},
		"one has promised":             {7, []Member{waits(1), {Upgrade: &Upgrade{Level: 8}, Promised: 8}}, interrupted, 0},
		"a new cluster":                {7, []Member{born(true), born(false)}, newCluster, 0},
		"a new node joins 0.12":        {7, []Member{waits(1), born(false)}, "", 7},
		"new nodes have replaced 0.12": {7, []Member{born(false), born(false)}, "", 7},
		"below the floor":              {6, []Member{waits(0), waits(0)}, belowFloor, 0},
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
