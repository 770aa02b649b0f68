package cluster

import (
	"encoding/json"
	"reflect"
	"testing"
)

const (
	wireSet        = `{"cluster_id":"c","members":[{"id":"n1"}]}`
	wireDisk       = `{"fault":"damaged","stage":"copying"}`
	wireWatermarks = `{"cluster_id":"c","of":{"n1":{"term":1,"index":2}}}`
	wirePoint      = `{"term":1,"digest":2}`
	wireHead       = `"cluster_id":"c","prepared":` + wireSet + `,"removed":true,"joined":true,"ok":true,"reason":"r","max_level":4`
	wireNode       = `,"fullness":1,"syncs":{"count":1},"marks":` + wireWatermarks + `,"sidelined":true,` +
		`"memory":{"bytes":1,"default":true},"backlog":1,"slow_syncs":1,"earlier_syncs":2,"delay":3,"unanswered":true`
)

// releasedMessages has the fields that release 0.7 sends with each operation, and with its answer.
var releasedMessages = map[string]struct{ request, answer string }{
	"state": {`,"time":1,"marks":` + wireWatermarks, wireNode + `,"last_index":1,"applied":2,"term":3,"impaired":"i","clocks":{"cluster":4},` +
		`"disk":` + wireDisk + `,"replaces":"n2","level":3,"level_waits":"w"`},
	"status":      {`,"marks":` + wireWatermarks, wireNode + `,"status":` + zeroJSON[Status]()},
	"health":      {``, `,"health":` + zeroJSON[Health]()},
	"reach":       {`,"bytes":1`, `,"impaired":"i","reached":["n2"],"times":{"n2":1},"choked":["n3"]`},
	"read-index":  {`,"waiting":true,"everyone":true,"claim":{"term":1,"voters":["n1"]}`, `,"last_index":1,"now":2,"unconfirmed":true`},
	"holds":       {`,"index":1,"term":2`, `,"term":3`},
	"exceeds":     {`,"index":1,"term":2`, ``},
	"leader-lost": {`,"index":1,"term":2,"current_term":3`, `,"last_index":1,"term":2,"impaired":"i","electing":true`},
	"fresh":       {``, ``},
	"prepare":     {`,"set":` + wireSet, `,"never":true`},
	"reject":      {`,"cluster_id":"c"`, ``},
	"welcome":     {`,"cluster_id":"c","level":3,"healing":{"fault":"empty","replaces":"n2","began":"2026-01-02T03:04:05Z"}`, ``},
	"refuse":      {`,"reason":"r","disk":` + wireDisk, ``},
	"removed":     {`,"cluster_id":"c"`, ``},
	"member":      {`,"node":"n2","index":1,"point":` + wirePoint, ``},
	"promise":     {`,"level":4`, ``},
	"twin":        {`,"addr":"a:1"`, `,"last_index":1,"run":"r","term":2`},
	"compare":     {`,"index":1,"point":` + wirePoint, `,"point":` + wirePoint},
	"log":         {``, `,"impaired":"i","sidelined":true,"disk":` + wireDisk + `,"log":` + zeroJSON[logReport]()},
	"outdated":    {`,"cluster_id":"c","reason":"r"`, ``},
	"heal":        {`,"heal":{"index":1,"point":` + wirePoint + `,"peer_addr":"a:1","free_bytes":2}`, `,"heal":{"replaces":"n2"}`},
	"admin":       {`,"admin":{"op":"remove","node":"n2"}`, `,"admin":` + zeroJSON[packedResult]()},
	"trace":       {`,"trace":{"key":"aw==","end":true,"index":1}`, `,"trace":{"stored_us":1}`},
}

func zeroJSON[T any]() string {
	data, _ := json.Marshal(new(T))
	return string(data)
}

func TestControlMessagesOfTheLastReleaseKeepEveryField(t *testing.T) {
	same := func(op, sent string, again []byte, err error) {
		t.Helper()
		var want, got any
		if err != nil || json.Unmarshal([]byte(sent), &want) != nil || json.Unmarshal(again, &got) != nil || !reflect.DeepEqual(want, got) {
			t.Errorf("%s: %s becomes %s (%v)", op, sent, again, err)
		}
	}
	for op, m := range releasedMessages {
		request, answer := `{"op":"`+op+`","from":"n1"`+m.request+`}`, `{`+wireHead+m.answer+`}`
		head, err := decodeEnvelope("n1", []byte(request))
		if err != nil {
			t.Fatal(err)
		}
		x, err := decoders[op]([]byte(request))
		if err != nil || x.op != op {
			t.Fatalf("%s is decoded as %q: %v", op, x.op, err)
		}
		again, err := encodeRequest(head, x.request)
		same(op, request, again, err)
		if err := json.Unmarshal([]byte(answer), x.answer); err != nil {
			t.Fatal(err)
		}
		again, err = json.Marshal(x.answer)
		same(op, answer, again, err)
	}
}
