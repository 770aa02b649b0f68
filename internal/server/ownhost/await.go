package ownhost

import (
	"context"
	"log/slog"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// lookPause is the time between two looks at the network.
	lookPause = 500 * time.Millisecond
	// doubtTimeout ends the wait for a name or an interface, because either may be gone for good.
	doubtTimeout = time.Minute

	remedy = "--peer-advertise, --resp-advertise and --http-advertise can name it"
)

// Await chooses until there is no doubt. After a power failure, a machine may start before its
// network or its name server. Without any network, Await waits until ctx ends.
func Await(ctx context.Context, log *slog.Logger, gather func() (Facts, error)) (Choice, error) {
	offlineAt := time.Now()
	var saidAt time.Time
	for {
		facts, err := gather()
		if err != nil {
			return Choice{}, err
		}
		choice := facts.Choose()
		if !choice.Host.IsValid() {
			offlineAt = time.Now()
		}
		if choice.Doubt == "" || time.Since(offlineAt) >= doubtTimeout {
			choice.Log(log)
			return choice, nil
		}
		if time.Since(saidAt) > doubtTimeout {
			log.Warn("waiting for the network, to find the address at which others reach this node; "+remedy, "error", choice.Doubt)
			saidAt = time.Now()
		}
		if !wait.For(ctx, lookPause) {
			return Choice{}, context.Cause(ctx)
		}
	}
}

// Log tells the operator the choice, as a warning if it may be wrong.
func (c *Choice) Log(log *slog.Logger) {
	const guessed = "the address that this node advertises is a guess; " + remedy
	switch {
	case !c.Host.IsValid():
		log.Warn("without a network, the node finds no address to advertise; "+remedy, "error", c.Doubt)
	case c.Doubt != "":
		log.Warn(guessed, "host", c.Host, "doubt", c.Doubt)
	case c.isolated:
		log.Warn(guessed, "host", c.Host, "doubt", c.Reason)
	case len(c.Others) > 0:
		log.Warn(guessed, "host", c.Host, "others", c.Others)
	default:
		log.Info("chose the address to advertise; "+remedy, "host", c.Host, "reason", c.Reason)
	}
}
