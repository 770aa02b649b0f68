package cli

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
)

var databaseInInfo = regexp.MustCompile(`(?m)^db(\d+):keys=[1-9]`)

// UsedDatabases returns the numbers of the databases that have keys.
func UsedDatabases(ctx context.Context, sdk *client.Client) (used []int, _ error) {
	info, err := sdk.Do(ctx, "INFO", "keyspace")
	for _, match := range databaseInInfo.FindAllStringSubmatch(fmt.Sprint(info), -1) {
		db, _ := strconv.Atoi(match[1]) // the pattern has only digits
		used = append(used, db)
	}
	return used, err
}

// OtherDatabases returns a remark on the other databases that have keys, or "".
func OtherDatabases(ctx context.Context, sdk *client.Client, own int) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the remark is only a help
	defer cancel()
	used, _ := UsedDatabases(ctx, sdk) // without them there is no remark
	var others []string
	for _, db := range used {
		if db != own {
			others = append(others, strconv.Itoa(db))
		}
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf(" in database %d; these have keys too: --db %s", own, strings.Join(others, ", "))
}
