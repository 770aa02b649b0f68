package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"filippo.io/age"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	bucketAddress = "s3://backups/bench"
	delayWrites   = 10
)

// compareBucket returns the page of results for a bucket. Nobody writes during the whole copies.
func compareBucket(ctx context.Context, c *cluster, o options, conditions string) (_ string, err error) {
	objects, keyFile, s3Addr := filepath.Join(c.dir, "s3", "backups", "bench"), filepath.Join(c.dir, "key.txt"), fmt.Sprint("127.0.0.1:", o.port+500)
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.MkdirAll(objects, 0o700), os.WriteFile(keyFile, []byte(key.String()), 0o600)); err != nil {
		return "", err
	}
	server, err := rig.StartS3(ctx, s3Addr, filepath.Join(c.dir, "s3"))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, server.Kill()) }()
	c.env = rig.S3Env("http://"+s3Addr, c.dir)

	dir, restored := filepath.Join(c.dir, "backup"), filepath.Join(c.dir, "restored")
	backUp := []string{"backup", bucketAddress, "--addr", c.source.RespAddr, "--encrypt-to", key.Recipient().String(), "--output", "json"}
	toDir := &run{name: "backup to a directory", args: []string{"backup", dir, "--addr", c.source.RespAddr}, alone: true}
	toBucket := &run{name: "backup to the bucket", args: backUp, alone: true}
	fromDir := &run{name: "restore from the directory", args: []string{"restore", dir, restored}, alone: true}
	fromBucket := &run{name: "restore from the bucket", args: []string{"restore", bucketAddress, restored, "--identity", keyFile}, alone: true}
	runs := []*run{toDir, toBucket, fromDir, fromBucket}
	for range o.rounds {
		for i, dest := range []string{dir, objects, restored, restored} {
			if err := c.measure(ctx, runs[i], dest); err != nil {
				return "", fmt.Errorf("%s: %w", runs[i].name, err)
			}
		}
	}
	values := o.mib << 20 / valueBytes
	if err := errors.Join(os.RemoveAll(dir), os.RemoveAll(restored), c.fill(ctx, 0, values/100)); err != nil {
		return "", err
	}
	again := &run{args: backUp, alone: true, keepDest: true}
	if err := c.measure(ctx, again, ""); err != nil {
		return "", err
	}
	var second struct {
		Uploaded float64 `json:"uploaded_bytes"`
	}
	if err := json.Unmarshal(again.stdout.Bytes(), &second); err != nil {
		return "", err
	}
	delay, err := c.measureFollow(ctx, backUp, s3Addr)
	if err != nil {
		return "", err
	}

	var b strings.Builder
	fmt.Fprintf(&b, "# Backups to a bucket\n\n%d MiB in random values of %d KiB, which cannot be compressed. One node, the backup and the S3 server (versitygw) share one machine and one disk, "+
		"over loopback without TLS. The bucket is encrypted, and the directory is not. Rounds: %d; their mean counts.\n\n%s\n\n", o.mib, valueBytes>>10, o.rounds, conditions)
	b.WriteString("| | seconds | MiB/s | the command's processor time, s | its peak, MiB |\n|---|--:|--:|--:|--:|\n")
	for _, r := range runs {
		seconds := r.took.Seconds() / float64(o.rounds)
		fmt.Fprintf(&b, "| %s | %.2f | %.0f | %.2f | %d |\n", r.name, seconds, float64(o.mib)/seconds, r.cpu.Seconds()/float64(o.rounds), r.clientBytes>>20)
	}
	b.WriteString("\n| | result | target | |\n|---|--:|--:|---|\n")
	row := func(what, format string, got, target float64, met bool) {
		fmt.Fprintf(&b, "| %s | "+format+" | "+format+" | %s |\n", what, got, target, program.Verdict(met))
	}
	up, down := toDir.took.Seconds()/toBucket.took.Seconds(), fromDir.took.Seconds()/fromBucket.took.Seconds()
	share := 100 * second.Uploaded / float64(o.mib<<20)
	row("backup, × the rate to a directory", "%.2f", up, 0.6, up >= 0.6)
	row("restore, × the rate from a directory", "%.2f", down, 0.6, down >= 0.6)
	row(fmt.Sprintf("memory of the backup at %d MiB", o.mib), "%.0f MiB", float64(toBucket.clientBytes>>20), 96, toBucket.clientBytes <= 96<<20)
	row("uploaded after 1 % of the data has changed", "%.1f %%", share, 5, share <= 5)
	row(fmt.Sprintf("an acknowledged write is in the bucket after, at worst of %d", delayWrites), "%.2f s", delay.Seconds(), 2, delay <= 2*time.Second)
	fmt.Fprintf(&b, "\nMemory is resident and anonymous, read every %v.\n", sampleEvery)
	return b.String(), nil
}

// measureFollow runs a continuous backup behind a proxy that counts its objects. Each write comes
// at the worst moment, just after the one before it was stored.
func (c *cluster) measureFollow(ctx context.Context, args []string, s3Addr string) (worst time.Duration, err error) {
	var stored atomic.Int64
	server := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s3Addr})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		server.ServeHTTP(w, r)
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/log/") {
			stored.Add(1)
		}
	}))
	defer proxy.Close()
	cmd := exec.Command(c.bin, append(slices.Clone(args), "--follow")...)
	cmd.Env = rig.S3Env(proxy.URL, c.dir)
	follower, err := rig.StartLogged(cmd, filepath.Join(c.dir, "follow.log"))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, follower.Stop(time.Minute)) }()
	awaitObjects := func(count int64) error {
		for began := time.Now(); stored.Load() < count; time.Sleep(time.Millisecond) {
			if !follower.Running() || ctx.Err() != nil || time.Since(began) > time.Minute {
				return fmt.Errorf("the continuous backup stores nothing: %s", follower.Tail())
			}
		}
		return nil
	}
	if err := awaitObjects(1); err != nil {
		return 0, err
	}
	for range delayWrites {
		before := stored.Load()
		if err := c.sdk.Set(ctx, "delay", []byte("value")); err != nil {
			return 0, err
		}
		acknowledged := time.Now()
		if err := awaitObjects(before + 1); err != nil {
			return 0, err
		}
		worst = max(worst, time.Since(acknowledged))
	}
	return worst, nil
}
