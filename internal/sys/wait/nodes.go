package wait

import "context"

type allNodesKey struct{}

// WithAllNodes returns a context for a client that is about to wait until other nodes have applied
// a write. The leader then holds nothing back from any node.
func WithAllNodes(ctx context.Context) context.Context {
	return context.WithValue(ctx, allNodesKey{}, true)
}

// AllNodes reports whether ctx is from WithAllNodes.
func AllNodes(ctx context.Context) bool { return ctx.Value(allNodesKey{}) != nil }
