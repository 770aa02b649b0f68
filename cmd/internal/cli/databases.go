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

// OtherDatabases returns a remark on the other databases that have keys, or "".
func OtherDatabases(ctx context.Context, sdk *client.Client, own int) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the remark is only a help
	defer cancel()
	info, _ := sdk.Do(ctx, "INFO", "keyspace") // without it there is no remark
	var others []string
	for _, match := range databaseInInfo.FindAllStringSubmatch(fmt.Sprint(info), -1) {
		if match[1] != strconv.Itoa(own) {
			others = append(others, match[1])
		}
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf(" in database %d; these have keys too: --db %s", own, strings.Join(others, ", "))
}
