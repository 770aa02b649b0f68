package resp

import (
	"regexp"
	"strings"
	"testing"
)

// TestACLLogHasWhatRedisHas compares ACL LOG with a real Redis after the same commands. Scripts are
// left out, because this backend runs none. The replies to refused commands are not compared,
// because their texts differ in Redis 7.0.
func TestACLLogHasWhatRedisHas(t *testing.T) {
	addr := startRedis(t)
	srv := start(t, Config{}, newWithUsers(""))
	p := &pair{theirs: dialAddr(t, addr), ours: dial(t, srv), proto: "2"}
	for _, line := range []string{
		"ACL SETUSER l on >p ~a* +get +multi +exec +hello +acl|log +acl|users", "ACL LOG", "AUTH l wrong", "HELLO 2 AUTH nobody x", "AUTH l p", "SET a b",
		"set a b", "GET b", "GET a", "GET b", "MULTI", "GET b", "GET a", "EXEC", "ACL LIST",
	} {
		p.both(strings.Fields(line)...)
	}
	// These fields differ: the age, the client, and the fields that Redis has only since 7.2.
	differs := regexp.MustCompile(`\$11\r\nage-seconds\r\n\$[0-9]+\r\n[0-9.]+\r\n|\$11\r\nclient-info\r\n\$[0-9]+\r\n[^\r]*\r\n|` +
		`\$(8|17|22)\r\n(entry-id|timestamp-created|timestamp-last-updated)\r\n:[0-9]+\r\n`)
	for _, line := range []string{"ACL LOG", "ACL LOG 2", "ACL LOG 0", "ACL LOG -1", "ACL LOG x", "ACL LOG 1 2", "ACL LOG RESET x", "ACL LOG reset", "ACL LOG"} {
		want, got := p.both(strings.Fields(line)...)
		want, got = differs.ReplaceAllString(want, ""), differs.ReplaceAllString(got, "")
		if want = strings.ReplaceAll(want, "*14\r\n", "*20\r\n"); got != want {
			t.Errorf("%s\n ours: %q\nredis: %q", line, got, want)
		}
	}
}
