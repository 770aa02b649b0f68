package kv

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/node/nodetest"
)

func TestRankingAgreesWithSortingEverything(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		n, separator := 1+random.IntN(8), []string{"", "/", "//", "a/"}[random.IntN(4)]
		sizes := map[string]int64{}
		for range random.IntN(200) {
			key := "p/"
			for range random.IntN(6) {
				key += string("ab/.0"[random.IntN(5)])
			}
			sizes[key] = 1 + random.Int64N(5)
		}
		r, sums := newRanking(n, "p/", separator), map[string]sized{}
		for _, key := range slices.Sorted(maps.Keys(sizes)) {
			r.add(key, sizes[key])
			s := sized{name: key, bytes: sizes[key]}
			if i := strings.Index(key[2:], separator); separator != "" && i >= 0 {
				name := key[:2+i+len(separator)]
				s = sized{name, sums[name].bytes + s.bytes, sums[name].keys + 1}
			}
			sums[s.name] = s
			if len(r.kept) > 2*n {
				t.Fatalf("seed %d: %d candidates for %d places", seed, len(r.kept), n)
			}
		}
		want := slices.SortedFunc(maps.Values(sums), func(a, b sized) int {
			return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.name, b.name))
		})
		if got := r.end(); !slices.Equal(got, want[:min(n, len(want))]) {
			t.Fatalf("seed %d: got %v of %v", seed, got, want)
		}
	}
}

func list(t *testing.T, c *nodetest.Cluster, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), NewList(), append(args, "--addr", c.Addrs()[0]), nil, &out, &errs)
	return code, out.String(), errs.String()
}

func write(t *testing.T, sdk *client.Client, fill func(b *client.Batch)) {
	t.Helper()
	var b client.Batch
	fill(&b)
	if _, err := sdk.Run(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
}

func TestLargestFindsWhatFillsTheDisk(t *testing.T) {
	t.Parallel()
	c := nodetest.NewCluster(t, 1)
	text := func(kib int) string { return strings.Repeat("x", kib<<10) }
	write(t, c.Client(), func(b *client.Batch) {
		// Each collection has one long element among many short ones, which an estimate misses.
		b.Do("HSET", "a/hash", "0", text(900))
		b.Do("RPUSH", "a/list", text(800))
		b.Do("SADD", "b/set", text(700))
		b.Do("ZADD", "b/zset", 0, text(600))
		b.Do("XADD", "stream", "*", "f", text(500))
		b.Do("SET", "\x1b[2J\xff", text(400))
		b.Do("SET", "renewed", text(300))
		b.Do("EXPIRE", "renewed", 1000)
		b.Do("SET", "pieces", text(200))
		b.Do("SETRANGE", "pieces", 5, "y")
		b.Do("SETBIT", "sparse", 1<<23, 1) // 1 MiB long, and nearly nothing on disk
		for i := 1; i < 500; i++ {
			b.Do("HSET", "a/hash", i, "v")
			b.Do("RPUSH", "a/list", i)
			b.Do("SADD", "b/set", fmt.Sprint("y", i))
			b.Do("ZADD", "b/zset", i, i)
			b.Do("XADD", "stream", "*", "f", i)
			b.Do("SET", fmt.Sprint("c/", i), "v")
		}
		b.Do("COPY", "pieces", "elsewhere", "DB", 3)
	})
	type line struct {
		Key, Type           string
		Bytes, Length, Keys int64
	}
	for _, tc := range []struct {
		args string
		want []line // Bytes is in KiB, without the short elements
	}{
		{"--largest 8", []line{
			{"b/zset", "zset", 1200, 500, 0}, // it has each member twice
			{"a/hash", "hash", 900, 500, 0}, {"a/list", "list", 800, 500, 0}, {"b/set", "set", 700, 500, 0}, {"stream", "stream", 500, 500, 0},
			{"", "string", 400, 0, 0}, {"renewed", "string", 300, 0, 0}, {"pieces", "string", 200, 0, 0},
		}},
		{"--largest 3 --separator /", []line{{"b/", "folder", 1900, 0, 2}, {"a/", "folder", 1700, 0, 2}, {"stream", "stream", 500, 500, 0}}},
		{"a/ --largest 5 --separator /", []line{{"a/hash", "hash", 900, 500, 0}, {"a/list", "list", 800, 500, 0}}},
		{"--largest 5 --db 3", []line{{"elsewhere", "string", 200, 0, 0}}},
		{"none --largest 5", nil},
	} {
		code, stdout, stderr := list(t, c, strings.Fields(tc.args+" --output json")...)
		var got []line
		for text := range strings.Lines(stdout) {
			var l line
			if err := json.Unmarshal([]byte(text), &l); err != nil {
				t.Fatal(err)
			}
			l.Bytes = l.Bytes >> 10 / 100 * 100
			got = append(got, l)
		}
		if code != cli.ExitDone || !slices.Equal(got, tc.want) || !strings.Contains(stderr, "these have keys too") {
			t.Errorf("%s: exit code %d, %s%s", tc.args, code, stdout, stderr)
		}
	}
	_, stdout, stderr := list(t, c, "--largest", "10", "--separator", "/")
	for _, want := range []string{`"\x1b[2J\xff"` + "\n", "folder of 499 keys  c/\n", "stream of 500", "in 508 keys"} {
		if !strings.Contains(stdout+stderr, want) {
			t.Errorf("want %q in:\n%s%s", want, stdout, stderr)
		}
	}
}

func TestLargestCountsEachKeyOnceThroughAFailover(t *testing.T) {
	t.Parallel()
	const keys = 3 * sizesPerPage
	c := nodetest.NewCluster(t, 3)
	write(t, c.Client(), func(b *client.Batch) {
		for i := 0; i < keys; i += 100 {
			pairs := []any{"MSET"}
			for k := range 100 {
				pairs = append(pairs, fmt.Sprintf("k%05d", i+k), "v")
			}
			b.Do(pairs...)
		}
	})
	seen := 0
	err := eachSize(t.Context(), c.Client(), client.Options{Addrs: c.Addrs()}, "", func(key string, _ int64) {
		if want := fmt.Sprintf("k%05d", seen); key != want {
			t.Fatalf("got %s, want %s", key, want)
		}
		seen++
		if seen == 10 {
			c.Kill(c.Leader())
		}
	})
	if err != nil || seen != keys {
		t.Errorf("%d keys, %v", seen, err)
	}
}

// A page of RANGE ends early after a tree with very many nodes.
func TestLargestMissesNoKeyBehindAHugeCollection(t *testing.T) {
	t.Parallel()
	c := nodetest.NewCluster(t, 1)
	write(t, c.Client(), func(b *client.Batch) {
		b.Do("MSET", "a", "v", "z", "v")
		for range 11 {
			b.Do(append([]any{"RPUSH", "list"}, slices.Repeat([]any{strings.Repeat("x", 1500)}, 1000)...)...)
		}
	})
	page, err := readSizes(t.Context(), c.Client(), "", "")
	if err != nil || len(page.keys) != 2 || !page.more || page.keys[1].bytes < 11_000*1500 {
		t.Errorf("%v, %v", page, err)
	}
	if _, stdout, stderr := list(t, c, "--largest", "5"); strings.Count(stdout, "\n") != 4 {
		t.Error(stdout, stderr)
	}
}

// slowSizes is a connection on which no request for sizes arrives before some other RANGE has.
type slowSizes struct {
	net.Conn
	probed *atomic.Bool
}

func (s slowSizes) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("NOVALUES")) {
		s.probed.Store(true)
	}
	if bytes.Contains(b, []byte("SIZES")) && !s.probed.Load() {
		return len(b), nil
	}
	return s.Conn.Write(b)
}

func TestLargestOutlastsACollectionThatTakesLongerThanTheTimeout(t *testing.T) {
	t.Parallel()
	c := nodetest.NewCluster(t, 1)
	write(t, c.Client(), func(b *client.Batch) { b.Do("SET", "k", "v") })
	var probed atomic.Bool
	options := client.Options{Addrs: c.Addrs(), Timeout: 3 * time.Second, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return slowSizes{conn, &probed}, err
	}}
	sdk, err := client.New(options)
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close()
	seen := 0
	if err := eachSize(t.Context(), sdk, options, "", func(string, int64) { seen++ }); err != nil || seen != 1 {
		t.Errorf("%d keys, %v", seen, err)
	}
}
