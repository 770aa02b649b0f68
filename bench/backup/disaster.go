package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	requestDelay  = 30 * time.Millisecond
	objectsPerDay = 86_400
	// generatedTerm is higher than any term of the node.
	generatedTerm = 1000
)

// distantBucket is a mock that delays each request.
type distantBucket struct {
	rig.MemoryS3
	requests, connections atomic.Int64
}

func (b *distantBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.requests.Add(1)
	time.Sleep(requestDelay)
	b.MemoryS3.ServeHTTP(w, r)
}

// timeDisaster returns the page of results for the two commands that somebody waits for after a
// disaster.
func timeDisaster(ctx context.Context, c *cluster, o options, conditions string) (string, error) {
	b := new(distantBucket)
	server := httptest.NewUnstartedServer(b)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			b.connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	c.env = rig.S3Env(server.URL, c.dir)
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return "", err
	}
	keyFile := filepath.Join(c.dir, "key.txt")
	if err := errors.Join(os.WriteFile(keyFile, []byte(key.String()), 0o600), b.fill(ctx, c, "day", 1, key.Recipient()), b.fill(ctx, c, "week", 7, nil)); err != nil {
		return "", err
	}

	var page strings.Builder
	fmt.Fprintf(&page, "# Restores from a distant bucket\n\nThe store is a mock in memory that delays each request by %v, over loopback without TLS. "+
		"The log is generated: one object with one write of 100 bytes for each second, after a real whole copy of %d MiB. "+
		"The day is encrypted, and the week is not. The week's last whole copy is a day old, which is the worst case. One round.\n\n%s\n\n", requestDelay, o.mib, conditions)
	page.WriteString("| | requests | connections | seconds | target | |\n|---|--:|--:|--:|--:|---|\n")
	for _, row := range []struct {
		name, want string
		target     float64
		args       []string
	}{
		{"finding a `FLUSHALL` of the last hour in a week's bucket: `inspect --since 1h`", "deleted all keys", 30, []string{"inspect", "s3://backups/week", "--since", "1h"}},
		{"restore of a day's 86,400 log objects", "holds 600 keys", 90, []string{"restore", "s3://backups/day", filepath.Join(c.dir, "restored"), "--identity", keyFile}},
	} {
		b.requests.Store(0)
		b.connections.Store(0)
		began := time.Now()
		if err := c.expect(ctx, row.want, row.args...); err != nil {
			return "", err
		}
		seconds := time.Since(began).Seconds()
		fmt.Fprintf(&page, "| %s | %d | %d | %.1f | %.0f | %s |\n", row.name, b.requests.Load(), b.connections.Load(), seconds, row.target, program.Verdict(seconds <= row.target))
	}
	return page.String(), nil
}

// expect runs raftcask, whose output must contain a text.
func (c *cluster) expect(ctx context.Context, want string, args ...string) error {
	cmd := exec.CommandContext(ctx, c.bin, args...)
	cmd.Env = c.env
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		return errors.Join(err, fmt.Errorf("raftcask %s does not say %q: %s", args[0], want, out))
	}
	return nil
}

// fill makes a backup that ends now, with a flush ten minutes ago. All days share one whole copy
// under different names, so only the first day can be restored.
func (b *distantBucket) fill(ctx context.Context, c *cluster, prefix string, days int, to *age.X25519Recipient) error {
	args, suffix := []string{"backup", "s3://backups/" + prefix, "--addr", c.source.RespAddr}, ""
	if to != nil {
		args, suffix = append(args, "--encrypt-to", to.String()), ".age"
	}
	if err := c.expect(ctx, "backed up", args...); err != nil {
		return err
	}
	folder, name := path.Split(b.Names(prefix + "/")[0])
	var start, millis uint64
	var checksum string
	if _, err := fmt.Sscanf(name, "base-%d-%d-%s", &start, &millis, &checksum); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	whole, count := b.Delete(folder+name), uint64(days*objectsPerDay)
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest)) // the option is valid
	var batch engine.Batch
	for i := range count {
		index, at := start+i+1, int64(millis-(count-i)*1000)
		if i%objectsPerDay == 0 {
			b.Put(fmt.Sprintf("%sbase-%020d-%013d-%s", folder, index-1, at-1, checksum), whole)
		}
		batch.Reset(generatedTerm, int64(millis))
		if i == count-601 {
			batch.DeleteAll()
		} else if err := batch.Put(fmt.Append(nil, "key:", i), make([]byte, 100), 0); err != nil {
			return err
		}
		record := entrylog.Append(nil, entrylog.Record{Index: index, Term: generatedTerm, Time: at, Data: batch.Bytes()})
		object, err := encrypt(encoder.EncodeAll(record, nil), to)
		if err != nil {
			return err
		}
		b.Put(fmt.Sprintf("%slog/%020d-%020d-%020d-%d-%d-%d-%d-%08x.zst%s", folder, index, index, start, generatedTerm, at,
			len(record), len(object), crc32.Checksum(object, crc32.MakeTable(crc32.Castagnoli)), suffix), object)
	}
	return nil
}

func encrypt(plain []byte, to *age.X25519Recipient) ([]byte, error) {
	if to == nil {
		return plain, nil
	}
	var out bytes.Buffer
	w, err := age.Encrypt(&out, to)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
