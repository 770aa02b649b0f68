package redeliver

import (
	"strings"
	"sync"
	"testing"
)

func TestPatternThatWouldProtectNothingIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"queue:[a": "not closed", `queue\`: "backslash", "queue:* celery*": "commas", "a;b": "commas", "'queue:*'": "contains",
		"“queue:*”": "contains", "\ufeffqueue": "contains", "queue:{a,b}": "braces", "true": "names of keys", "--insecure": "names of keys",
		strings.Repeat("q", MaxPatternBytes+1): "limit",
	} {
		if _, err := ParsePatterns(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestPatternsMatchForManyConnectionsAtOnce(t *testing.T) {
	p, err := ParsePatterns(" queue:*, {app}:jobs,celery*,queue:*,\n")
	if err != nil || p.String() != "celery*,queue:*,{app}:jobs" {
		t.Fatal(p, err)
	}
	var matching sync.WaitGroup
	for key, want := range map[string]bool{"queue:mail": true, "celery\x06\x163": true, "{app}:jobs": true, "queues": false, "": false} {
		matching.Go(func() {
			for range 20_000 {
				if p.Match([]byte(key)) != want {
					t.Errorf("%q: want %v", key, want)
					return
				}
			}
		})
	}
	matching.Wait()
}

func TestPatternProtectsTheQueueThatTheUserMeant(t *testing.T) {
	for _, c := range []struct{ pattern, matched, other string }{
		{"mail", "mail\x06\x163", "mail3"},
		{"*:mail", "a:mail\x06\x1610", "a:mail\x06\x16x"},
		{`mail\x06\x163`, "mail\x06\x163", "mail"},
		{"mail\x06\x163", "mail\x06\x163", "mail"},
		{`a\tb\u00a0\xff*`, "a\tb\u00a0\xffz", "ab"},
		{`a\x2a`, "a*", "ab"},
		{`a\\x41`, `a\x41`, `a\A`},
		{`\x41`, "x41", "41"},
		{"jobs[eu]", "jobs[eu]", "jobs"},
		{"jobs[eu]", "jobse", "jobseu"},
		{strings.Repeat("[", MaxPatternBytes-1) + "]", "[", "]"},
	} {
		p, err := ParsePatterns(c.pattern)
		if err != nil || !p.Match([]byte(c.matched)) || p.Match([]byte(c.other)) {
			t.Errorf("%q must match %q, and not %q: %v", c.pattern, c.matched, c.other, err)
		}
	}
}

func FuzzPatterns(f *testing.F) {
	f.Add(`queue:*,[a-c]\ ?`)
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := ParsePatterns(text); err == nil {
			again, err := ParsePatterns(p.String())
			if err != nil || again.String() != p.String() || again.Match([]byte(text)) != p.Match([]byte(text)) {
				t.Errorf("%q became %q, %v", p, again, err)
			}
		}
	})
}
