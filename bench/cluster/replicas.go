package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

// People who want a second copy of a write in Redis run replicas, and send WAIT after the write.

// replicatedRedis is a Redis with two replicas. All three sync every write.
type replicatedRedis struct {
	*server           // the primary
	all     []*server // the primary and its replicas
}

func startReplicatedRedis(ctx context.Context, bin, dir string, port int) (*replicatedRedis, error) {
	r := &replicatedRedis{}
	for i := range 3 {
		settings := []string{"--repl-diskless-sync-delay", "0"}
		if i > 0 {
			settings = []string{"--replicaof", "127.0.0.1", strconv.Itoa(port)}
		}
		s, err := startLikeRedis(ctx, bin, filepath.Join(dir, strconv.Itoa(i)), port+i, settings...)
		if err != nil {
			return nil, errors.Join(err, r.stop())
		}
		r.all = append(r.all, s)
	}
	r.server = r.all[0]
	// A replica that has just received the data rewrites its log, and syncs no write until then.
	for _, replica := range r.all[1:] {
		ready := func() bool {
			return reports(ctx, replica.addr, "master_link_status:up", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0")
		}
		if err := replica.await(ctx, "a replica of Redis", ready); err != nil {
			return nil, errors.Join(err, r.stop())
		}
	}
	return r, nil
}

func (r *replicatedRedis) stop() error { return stopAll(r.all) }

// reports reports whether the INFO of a server has all these lines.
func reports(ctx context.Context, addr string, lines ...string) bool {
	c, err := dial(ctx, addr)
	if err != nil {
		return false
	}
	defer c.close()
	info, err := c.do("INFO")
	for _, line := range lines {
		if !strings.Contains(info, line) {
			return false
		}
	}
	return err == nil
}

func connectWaiting(ctx context.Context, addr, value string) (driver, error) {
	c, err := dial(ctx, addr)
	return redisDriver{conn: c, value: value, wait: true}, err
}

// receiveWait reads the reply to WAIT 1.
func (c *conn) receiveWait() error {
	replicas, err := c.receive()
	if err == nil && replicas != "1" && replicas != "2" {
		err = fmt.Errorf("WAIT 1 counts %s replicas", replicas)
	}
	return err
}
