package integration

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestUsersOfTheManualCanDoWhatItSays takes the rules from the pages. The tests of backup.md,
// first-cluster.md and import try the users of their pages themselves.
func TestUsersOfTheManualCanDoWhatItSays(t *testing.T) {
	t.Parallel()
	n := startWithAPI(t, 1).Nodes[0]
	admin := harness.DialRedis(t, n.Resp)
	for _, user := range []struct{ page, pattern, may, mayNot string }{
		{"users.md", "SETUSER (app on [^`]+)`", "SET app:k v,GET app:k,INFO", "GET other,FLUSHALL,PUBLISH app:c m"},
		{"users.md", "SETUSER (app &[^`]+)`", "PUBLISH app:c m,GET app:k", "PUBLISH other m"},
		{"users.md", "SETUSER (ops [^`]+)`", "ACL LIST,SET other v,PUBLISH other m", ""},
		{"monitoring.md", `SETUSER (viewer .*)`, "RAFTCASK OVERVIEW,SLOWLOG GET,CLIENT LIST,RANGE app/,GET app/k", "SET app/k v,GET other"},
		{"monitoring.md", `SETUSER (prometheus .*)`, "INFO", "GET other"},
		{"users.md", "SETUSER (default resetpass [^`]+)`", "ACL LIST", ""},
	} {
		rules := strings.ReplaceAll(onPage(t, user.page, user.pattern), "'", "")
		name, password := harness.FirstWord(rules), "PASSWORD"
		if given := regexp.MustCompile(`>(\S+)`).FindStringSubmatch(rules); given != nil {
			password = given[1]
		}
		mustAll(t, admin, "ACL SETUSER "+rules)
		conn := harness.DialRedis(t, n.Resp)
		mustAll(t, conn, append([]string{"AUTH " + name + " " + password}, strings.Split(user.may, ",")...)...)
		for _, line := range strings.FieldsFunc(user.mayNot, func(r rune) bool { return r == ',' }) {
			if got := fmt.Sprint(conn.Do(strings.Fields(line)...)); harness.FirstWord(got) != "NOPERM" {
				t.Errorf("%s of %s: %s: %s", name, user.page, line, got)
			}
		}
	}
}

// TestEachRowOfTheHTTPPageIsEnough gives a user only the commands of one row.
func TestEachRowOfTheHTTPPageIsEnough(t *testing.T) {
	t.Parallel()
	n := startWithAPI(t, 1).Nodes[0]
	n.Ask("SET", "app/k", "v")
	index := getIndexed(t, n, "kv/app/k").index
	for i, row := range [][]string{
		{"read a key", "GET kv/app/k?"},
		{"`recurse`, a transaction", "GET kv/app/?recurse"},
		{"`keys`", "GET kv/app/?keys"},
		{"wait for keys", "GET changes/app/?"},
		{"write or delete keys", "PUT kv/app/new?", "DELETE kv/app/new?"},
		{"the same with", "DELETE kv/app/dir/?recurse"},
		{"sessions", "PUT session/create?", "GET session/list?", "PUT session/renew/ID?", "GET session/info/ID?", "PUT session/destroy/ID?"},
		{"", fmt.Sprintf("GET kv/app/k?wait=1ms&index=%d", index), "PUT kv/app/new?", "GET status/leader?", "DELETE kv/app/?recurse"},
	} {
		rules := onPage(t, "http.md", "A user with `([^`]+)`")
		if row[0] != "" {
			rules = "~app/*"
			cell := onPage(t, "http.md", `(?s)\| request \| command \|.*?\n\| `+regexp.QuoteMeta(row[0])+`[^|]*\|([^\n]*)`)
			for _, name := range regexp.MustCompile("`([a-z\\\\|]+)`").FindAllStringSubmatch(cell, -1) {
				rules += " +" + strings.ReplaceAll(name[1], `\`, "")
			}
		}
		mustAll(t, harness.DialRedis(t, n.Resp), fmt.Sprintf("ACL SETUSER u%d on >pw %s", i, rules))
		var session string
		for _, request := range row[1:] {
			method, path, _ := strings.Cut(strings.Replace(request, "ID", session, 1), " ")
			harness.Eventually(t, time.Minute, rules+" allows "+request, func() error {
				answer, err := askHTTP(n, method, fmt.Sprintf("/v1/%s&token=u%d:pw", path, i), "")
				if id, created := strings.CutPrefix(answer, `{"ID":"`); created && method == http.MethodPut {
					session = strings.TrimSuffix(id, `"}`)
				}
				return err
			})
		}
	}
}
