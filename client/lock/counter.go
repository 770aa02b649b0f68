package lock

// This file looks after NAME:token, where the script does not. The console finds a lock and its
// token by that key, so it lasts while the lock is held. Losing it does a holder no harm.

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/client"
)

// shortestCounterLife lets a holder renew the counter far less often than a lock with a short time
// to live. commonLua has it too.
const shortestCounterLife = time.Minute

// keepCounter renews the counter until ctx ends, or the user may not do that.
func (c *claim) keepCounter(ctx context.Context) {
	life := max(c.ttl, shortestCounterLife)
	for {
		select {
		case <-time.After(shortestCounterLife / 3):
		case <-ctx.Done():
			return
		}
		// With GT, a counter without an expiry gets none.
		_, err := c.client.Do(ctx, "PEXPIRE", c.name+tokenSuffix, life.Milliseconds(), "GT")
		if refused, ok := errors.AsType[*client.ServerError](err); ok && refused.Code() == "NOPERM" {
			return
		}
	}
}

// dropCounter deletes the counter if it has the claim's token, and would expire anyway. Whoever
// removes the expiry also changes the token, so the two requests may be apart.
func (c *claim) dropCounter(ctx context.Context) {
	counter := c.name + tokenSuffix
	ttl, err := c.client.TTL(ctx, counter)
	if err == nil && ttl != client.NoTTL {
		_ = c.client.DeleteIfEquals(ctx, counter, strconv.AppendInt(nil, c.token, 10)) // otherwise it expires
	}
}
