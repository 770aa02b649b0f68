package cli

import (
	"io"
	"sync"
	"time"
)

// Progress tells how far a long command is.
type Progress struct {
	to   io.Writer
	mu   sync.Mutex // held while writing, so that lines don't mix
	end  chan struct{}
	over sync.WaitGroup
}

// ShowProgress writes the result of the function text every five seconds, until Stop is called.
func ShowProgress(to io.Writer, text func() string) *Progress {
	p := &Progress{to: to, end: make(chan struct{})}
	p.over.Go(func() {
		ticker := time.NewTicker(5 * time.Second)
		defer ticker.Stop()
		for {
			select {
			case <-p.end:
				return
			case <-ticker.C:
				p.Say("%s", text())
			}
		}
	})
	return p
}

// Say writes a line.
func (p *Progress) Say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	Say(p.to, format, args...)
}

// Stop ends the reports.
func (p *Progress) Stop() {
	close(p.end)
	p.over.Wait()
}
