package bulk

// This file keeps import from replacing a user unasked.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// listUsers returns the rules of the cluster's users by their names. It leaves out a default user
// that nobody has changed, because that one has nothing to lose.
func listUsers(ctx context.Context, sdk *client.Client) (map[string][]string, error) {
	answer, err := sdk.Do(ctx, "ACL", "LIST")
	if err != nil {
		return nil, fmt.Errorf("find out which users the cluster has: %w", err)
	}
	lines, _ := answer.([]any)
	users, unchanged := map[string][]string{}, acl.New("").Find(acl.Default).String()
	for _, line := range lines {
		text := fmt.Sprint(line)
		if words := strings.Split(text, " "); len(words) > 1 && text != unchanged {
			users[words[1]] = words[2:]
		}
	}
	return users, nil
}

// dropEqual counts the users that the cluster has as the file has them.
func (f *usersFile) dropEqual(existing map[string][]string) {
	all := len(f.users)
	f.users = slices.DeleteFunc(f.users, func(u userLine) bool { return existing[u.name] != nil && u.equals(existing[u.name]) })
	f.equal = all - len(f.users)
}

// dropDiffering makes a problem of each user that the cluster has. It must follow dropEqual.
func (f *usersFile) dropDiffering(existing map[string][]string) {
	var fresh []userLine
	for _, u := range f.users {
		if existing[u.name] == nil {
			fresh = append(fresh, u)
			continue
		}
		const differs = "line %d is left out: the cluster has the user %.100q with other rules or passwords; --replace overwrites it"
		f.problems = append(f.problems, fmt.Sprintf(differs, u.number, u.name))
	}
	f.users = fresh
}

// equals reports whether a user of the cluster has the same rules and passwords. listed has the
// rules as ACL LIST shows them.
func (u userLine) equals(listed []string) bool {
	ours, err := acl.New("").Set(u.name, slices.Concat([]string{"reset"}, listed))
	if err != nil {
		return false
	}
	// A stretched hash has a random salt. So a password is replaced by the cluster's hash of it.
	rules, hashes := slices.Clone(u.rules), strings.Fields(ours.Find(u.name).Secrets())
	for i, rule := range rules {
		sign, isPassword := map[byte]string{'>': "#", '<': "!"}[rule[0]]
		if !isPassword {
			continue
		}
		at := slices.IndexFunc(hashes, func(hash string) bool {
			one, err := acl.New("").Set(u.name, []string{"reset", "on", "#" + hash})
			return err == nil && one.Find(u.name).Accepts(rule[1:])
		})
		if at >= 0 {
			rules[i] = sign + hashes[at]
		}
	}
	theirs, err := acl.New("").Set(u.name, rules)
	return err == nil && theirs.Find(u.name).String() == ours.Find(u.name).String()
}
