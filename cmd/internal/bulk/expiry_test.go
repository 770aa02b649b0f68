package bulk

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestOwnColumnAboutExpiryIsNeitherObeyedNorIgnored(t *testing.T) {
	for _, text := range []string{
		"key,value,ttl\na,1,\nb,2,600\n", "key;TTL (s);value\na;600;1\n", "key,value,expires_at\ncoupon,1,2020-01-01T00:00:00Z\n",
		"key,value,Valid until\na,1,May\n", "key,value,lease\na,1,7\n",
		`{"key":"a","value":"1","expiresAt":1700000000}`, `[{"Key":"a","Flags":0,"Value":"YQ==","TTL":"15s"}]`,
	} {
		if d, err := load([]byte(text)); !strings.Contains(fmt.Sprint(err), "rename it to raftcask_ttl") {
			t.Errorf("%q is read as %v: %v", text, d.pairs, err)
		}
	}
	for _, text := range []string{"key,value,ttl\na,1,-1\n", "key,value,release,bottle\na,1,2,3\n", `{"key":"a","value":"1","ttl":null}`} {
		if d, err := load([]byte(text)); err != nil || len(d.pairs) != 1 || d.pairs[0].expires() {
			t.Errorf("%q is read as %v: %v", text, d.pairs, err)
		}
	}
}

func TestExpiryIsReadAsItWasMeantOrRefused(t *testing.T) {
	at := expiry{atMillis: time.Date(2127, 1, 31, 12, 0, 0, 0, time.UTC).UnixMilli()}
	const table = "key,value,raftcask_expires_at, Raftcask_TTL\na,1,"
	for text, want := range map[string]expiry{
		table + "2127-01-31T12:00:00.000Z": at, table + "2127-01-31 13:00:00+01,": at, table + "2127-01-31T07:00:00-0500,-1": at,
		table + ",600": {ttl: 10 * time.Minute}, table + ",600.0": {ttl: 10 * time.Minute}, table + ",": {},
		`{"key":"a","value":"1","raftcask_ttl":60}`:                                                {ttl: time.Minute},
		`{"key":"a","value":"1","raftcask_expires_at":"2127-01-31T12:00:00Z","raftcask_ttl":null}`: at,
	} {
		if d, err := load([]byte(text)); err != nil || len(d.pairs) != 1 || d.pairs[0].expiry != want {
			t.Errorf("%q is read as %v: %v", text, d.pairs, err)
		}
	}
	for _, cells := range []string{
		"2127-01-31 12:00:00,", "01/02/2127,", "4957070400,", "0001-01-01T00:00:00Z,", "999999999-01-01T00:00:00Z,",
		",0", ",1.000", ",-5", ",10m", "2127-01-31T12:00:00Z,600",
	} {
		if d, err := load([]byte(table + cells)); !strings.Contains(fmt.Sprint(err), "line 2") {
			t.Errorf("%q is read as %v: %v", cells, d.pairs, err)
		}
	}
}

func TestKeysThatHaveExpiredAreCountedAndLeftOut(t *testing.T) {
	for _, valueBytes := range []int{1, partBytes} {
		value := []byte(strings.Repeat("v", valueBytes))
		past := expiry{atMillis: 1}
		file, _ := writeAccepted(t, formatLines, []pair{{"a", value, 0, past}, {key: "b", value: value}, {"c", value, 0, past}})
		d, err := checkPiped(t, file)
		if err != nil {
			t.Fatal(err)
		}
		keys := ""
		err = d.each(func(p pair) error { keys += p.key; return nil })
		if err != nil || keys != "b" || d.inParts != (valueBytes > 1) || !strings.Contains(fmt.Sprint(d.warnings), "left out 2 keys") {
			t.Errorf("the keys are %q: %q, %v", keys, d.warnings, err)
		}
	}
}
