package software

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
)

// sentinelPorts returns the address of the Sentinel port of each node.
func sentinelPorts(t *testing.T, node *goredis.Client, addrs []string) []string {
	t.Helper()
	ports := make([]string, len(addrs))
	f := &fleet{t: t}
	if err := f.poll(func(ctx context.Context) error {
		var status struct {
			Nodes []struct {
				Addr   string `json:"resp_addr"`
				Vitals struct {
					Sentinel string `json:"sentinel_addr"`
				}
			}
		}
		text, err := node.Do(ctx, "RAFTCASK", "STATUS").Text()
		if err := errors.Join(err, json.Unmarshal([]byte(text), &status)); err != nil {
			return err
		}
		for _, n := range status.Nodes {
			if i := slices.Index(addrs, n.Addr); i >= 0 {
				ports[i] = n.Vitals.Sentinel
			}
		}
		if slices.Contains(ports, "") {
			return errors.New("a node has not told its Sentinel port: " + text)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return ports
}

// TestSetUpsOfTheManualFindTheMaster runs the code of docs/clients.md, while the first Sentinel is
// down. It uses the libraries of Debian 13, and those of Debian 12.
func TestSetUpsOfTheManualFindTheMaster(t *testing.T) {
	t.Parallel()
	addrs := startCluster(t)
	leader, _ := findRoles(t, addrs)
	ports := sentinelPorts(t, leader, addrs)
	ports[0] = rig.FreeAddr(t)
	if err := leader.Do(t.Context(), "ACL", "SETUSER", "default", ">secret").Err(); err != nil {
		t.Fatal(err)
	}
	reader := goredis.NewClient(&goredis.Options{Addr: addrs[0], Password: "secret"})
	defer reader.Close()
	for language, interpreter := range map[string]string{"Python": "/usr/bin/python3", "Ruby": "ruby", "PHP": "php"} {
		for _, s := range []system{debian13, debian12} {
			cmd := commandIn(t.Context(), s, interpreter, printedSettings(t, "clients.md", language, ports))
			cmd.Env = append(cmd.Environ(), "REDIS_PASSWORD=secret")
			out, err := cmd.CombinedOutput()
			if err := errors.Join(err, reader.GetDel(t.Context(), "visits").Err()); err != nil {
				t.Errorf("%s %s: %v\n%s", language, s, err, out)
			}
		}
	}
}
