package bench

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/sys/histogram"
)

// meter counts the outcomes of the requests.
type meter struct {
	mu       sync.Mutex // guards all fields
	set, get counts
	recent   counts    // the requests since the progress was last shown
	told     time.Time // when the progress was last shown
	first    error
}

type counts struct {
	took            histogram.Durations // latencies of the requests that succeeded
	failed, unknown int64
}

func (m *meter) add(set bool, took time.Duration, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	kind := &m.get
	if set {
		kind = &m.set
	}
	for _, c := range []*counts{kind, &m.recent} {
		switch {
		case err == nil:
			c.took.Add(took)
		case errors.Is(err, client.ErrOutcomeUnknown):
			c.unknown++
		default:
			c.failed++
		}
	}
	if m.first == nil {
		m.first = err
	}
}

// progress describes the requests since the last call.
func (m *meter) progress(begin time.Time, whole time.Duration) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, now := m.recent, time.Now()
	since := now.Sub(m.told)
	m.recent, m.told = counts{}, now
	return fmt.Sprintf("%.0f of %.0f s: %.0f requests/s, p99 %s, %d errors, %d unknown outcomes",
		now.Sub(begin).Seconds(), whole.Seconds(), float64(c.took.N)/since.Seconds(), ms(c.took.At(0.99)), c.failed, c.unknown)
}

// result is what the command prints.
type result struct {
	Seconds  float64      `json:"seconds"`
	Requests []kindResult `json:"requests"`
	NotSent  int          `json:"not_sent"` // they were due, but too many others were waiting for their answer
}

type kindResult struct {
	Kind      string  `json:"kind"`
	Succeeded int64   `json:"succeeded"`
	PerSecond float64 `json:"per_second"`
	Latency   struct {
		P50  float64 `json:"p50"`
		P90  float64 `json:"p90"`
		P99  float64 `json:"p99"`
		P999 float64 `json:"p99_9"`
		Max  float64 `json:"max"`
	} `json:"latency_ms"`
	Errors          int64 `json:"errors"`
	UnknownOutcomes int64 `json:"unknown_outcomes"`
}

func (m *meter) result(length time.Duration, notSent int) result {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := result{Seconds: length.Seconds(), NotSent: notSent}
	for _, kind := range []struct {
		name string
		*counts
	}{{sets, &m.set}, {gets, &m.get}} {
		if kind.took.N+kind.failed+kind.unknown == 0 {
			continue
		}
		k := kindResult{
			Kind: kind.name, Succeeded: kind.took.N, PerSecond: float64(kind.took.N) / length.Seconds(),
			Errors: kind.failed, UnknownOutcomes: kind.unknown,
		}
		for p, field := range map[float64]*float64{
			0.5: &k.Latency.P50, 0.9: &k.Latency.P90, 0.99: &k.Latency.P99, 0.999: &k.Latency.P999, 1: &k.Latency.Max,
		} {
			*field = float64(kind.took.At(p)) / float64(time.Millisecond)
		}
		r.Requests = append(r.Requests, k)
	}
	return r
}

// WriteText writes the result as a table.
func (r result) WriteText(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(t, "KIND\tSUCCEEDED\tPER SEC\tP50 MS\tP90\tP99\tP99.9\tMAX\tERRORS\tUNKNOWN\t") // Flush reports errors
	for _, k := range r.Requests {
		_, _ = fmt.Fprintf(t, "%s\t%d\t%.0f\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t\n", k.Kind, k.Succeeded, k.PerSecond,
			short(k.Latency.P50), short(k.Latency.P90), short(k.Latency.P99), short(k.Latency.P999), short(k.Latency.Max), k.Errors, k.UnknownOutcomes)
	}
	if err := t.Flush(); err != nil || r.NotSent == 0 {
		return err
	}
	_, err := fmt.Fprintf(w, "%d requests were due and not sent, because %d others waited\nfor their answer: the rate is too high.\n", r.NotSent, mostAtOnce)
	return err
}

// short returns a latency in at most five characters, so that the table fits 80 columns.
func short(ms float64) string {
	if text := fmt.Sprintf("%.2f", ms); len(text) <= 5 {
		return text
	}
	return fmt.Sprintf("%.0f", ms)
}

func ms(d time.Duration) string { return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond)) }
