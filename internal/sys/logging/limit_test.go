package logging

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestUnauthenticatedClientsCannotFillTheLog(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := Limit(slog.New(slog.NewTextHandler(&out, nil)))
		for i := range 100 {
			log.With("from", i).Warn("probe")
		}
		log.Warn("another")
		time.Sleep(interval)
		log.Warn("probe")
		log.Warn("probe")
		text := out.String()
		if strings.Count(text, "probe") != burst+1 || !strings.Contains(text, "another") || !strings.HasSuffix(text, "more_since_last_line=97\n") {
			t.Errorf("the log has:\n%s", text)
		}
		out.Reset()
		for i := range 1000 {
			log.Warn(strconv.Itoa(i))
		}
		if lines := strings.Count(out.String(), "\n"); lines != maxMessages-2+burst {
			t.Errorf("1000 different messages made %d lines", lines)
		}
	})
}
