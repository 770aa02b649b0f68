package joblib

import (
	"bytes"
	"testing"
)

var examples = map[string]Job{
	`{"jid":"1","class":"A","args":[12345678901234567890],"enqueued_at":1.5,"error_class":"E","error_message":"m"}`: {Sidekiq, "A", "12345678901234567890", "E: m", 1.5, true},

	`{"jid":"1","class":"W","wrapped":"A","args":[{"arguments":[[7],"a]"]}]}`: {Sidekiq, "A", `[7],"a]"`, "", 0, true},
	`{"headers":{"task":"add","argsrepr":"(1,)","kwargsrepr":"{'b': 2}"}}`:    {Celery, "add", "1, {'b': 2}", "", 0, true},
	`{"class":"A","args":[{"jid":"1"}]}`:                                      {Resque, "A", `{"jid":"1"}`, "", 0, false},
	`{"class":"A","args":null}`:                                               {},
	`{"jid":"1","class":"A"`:                                                  {},
}

func TestJobsAreShownAsCalls(t *testing.T) {
	for element, want := range examples {
		if got, _ := Parse([]byte("shop:queue:mail"), []byte(element)); got != want {
			t.Errorf("%s: got %+v, want %+v", element, got, want)
		}
	}
}

func TestArgumentsDoNotChooseTheQueueOfAScheduledJob(t *testing.T) {
	for fields, want := range map[string]string{
		`"queue" : "a\u0026b", "args":[{"queue":"x"},"queue","y"]`:       "a&b",
		`"args":["\\","]}\",\"queue\":\"x"],"retry":true,"queue":"mail"`: "mail",
		`"tag":"queue","queue":null,"args":{"a":1,"queue":"x"}`:          "default",
	} {
		job, _ := ParseScheduled([]byte("shop:retry"), []byte(`{"class":"A",`+fields+`,"jid":"1"}`))
		if string(job.Queue) != "shop:queue:"+want {
			t.Errorf("%s: got %q, want %q", fields, job.Queue, want)
		}
	}
}

func FuzzScheduledJobStaysInItsNamespace(f *testing.F) {
	for element := range examples {
		f.Add([]byte("shop:retry"), []byte(element))
	}
	f.Fuzz(func(t *testing.T, key, element []byte) {
		if job, ok := ParseScheduled(key, element); ok && !bytes.HasPrefix(job.Queue, QueuePrefix(key)) {
			t.Errorf("%q leads to %q", key, job.Queue)
		}
	})
}

func TestOnlyRedisPy53To63IsKnownToHang(t *testing.T) {
	for report, want := range map[[2]string]bool{
		{"redis-py", "5.3.0b1"}: true, {"redis-py", "6.1.0"}: true, {"redis-py(django-redis_v5)", "6.3.9"}: true,
		{"redis-py", "5.2.1"}: false, {"redis-py", "6.4.0"}: false, {"redis-py", "6.10.0"}: false, {"redis-py", "7.1.0"}: false,
		{"redis-py", ""}: false, {"redis-py", "6"}: false, {"valkey-py", "6.1.0"}: false, {"", "6.1.0"}: false,
	} {
		if got := IsHangingRedisPy(report[0], report[1]); got != want {
			t.Errorf("%q: got %t", report, got)
		}
	}
}
