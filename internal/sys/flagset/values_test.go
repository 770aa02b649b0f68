package flagset

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/bytesize"
	"github.com/raftcask/raftcask/internal/sys/input"
)

func TestValues(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "17": 17, "17B": 17, "4KiB": 4096, "8 MiB": 8 << 20, "2GiB": 2 << 30, "1TiB": 1 << 40,
		"16mb": 16 << 20, "16MB": 16 << 20, "512Mi": 512 << 20, "1.5GiB": 1610612736, "010k": 10000, "5M": 5000000, "1gb\n": 1 << 30} {
		if got, err := input.Size(text); err != nil || got != want {
			t.Errorf("size %q: got %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "MiB", "-1", "-1KiB", "1.5", "1,5MiB", "8 bits", "9223372036854775807KiB", "1e3"} {
		if n, err := input.Size(text); err == nil {
			t.Errorf("size %q was taken for %d", text, n)
		}
	}
	for n, want := range map[int64]string{0: "0B", 1: "1B", 1024: "1KiB", 1536: "1536B", 8 << 20: "8MiB", 1 << 40: "1TiB"} {
		if got := FormatSize(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0 B", 999: "999 B", 1536: "1.5 KiB", 128561152: "123 MiB", 5 << 30: "5.0 GiB"} {
		if got := bytesize.Human(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
	for _, good := range []string{":7379", "127.0.0.1:0", "[::1]:7379", "node.example:65535"} {
		if err := HostPort(new(string)).Set(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
	for _, bad := range []string{"", "7379", "::1:7379", "a:b", "a:-1", "a:65536"} {
		if err := HostPort(new("127.0.0.1:1")).Set(bad); err == nil {
			t.Errorf("%q was taken for an address", bad)
		}
	}
	var d time.Duration
	for _, bad := range []string{"", "5", "-5s", "0s", "soon"} {
		if err := (Duration(&d)).Set(bad); err == nil {
			t.Errorf("%q was taken for a duration", bad)
		}
	}
}
