package client

import (
	"context"
	"encoding/json"
	"fmt"
)

// GetJSON decodes the value of a key into v, as json.Unmarshal does. ErrNotFound means that the key
// does not exist, and leaves v as it is.
func (c *Client) GetJSON(ctx context.Context, key string, v any) error {
	return c.latest(ctx).GetJSON(key, v)
}

// SetJSON is Set for v as json.Marshal encodes it. A whole number stays one that IncrBy can change.
func (c *Client) SetJSON(ctx context.Context, key string, v any, opts ...SetOption) error {
	return c.write(ctx, func(b *Batch) { b.SetJSON(key, v, opts...) }).OK()
}

// GetJSON is [Client.GetJSON] in the transaction.
func (s *Snapshot) GetJSON(key string, v any) error {
	value, err := s.Get(key)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(value, v); err != nil {
		return fmt.Errorf("client: decode the value of %.64q: %w", key, err)
	}
	return nil
}

// SetJSON adds [Client.SetJSON]; its result is read with OK. It encodes v at once.
func (b *Batch) SetJSON(key string, v any, opts ...SetOption) {
	value, err := json.Marshal(v)
	if err != nil {
		b.check(fmt.Errorf("client: encode the value for %.64q: %w", key, err))
		return
	}
	b.Set(key, value, opts...)
}
