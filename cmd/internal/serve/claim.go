package serve

import (
	"context"

	"github.com/raftcask/raftcask/cmd/internal/kubernetes"
	"github.com/raftcask/raftcask/internal/server"
)

// hasNewClaim reports whether Kubernetes has made the node's empty volume for this start. A node
// with data asks nothing, so it starts while Kubernetes' API is down.
func (o *serveOptions) hasNewClaim(ctx context.Context) bool {
	if !o.AskKubernetes || server.HasIdentity(o.DataDir) {
		return false
	}
	isNew, err := kubernetes.IsNewClaim(ctx, o.ID)
	if err != nil {
		o.Logger.Warn("cannot find out whether the empty volume is new; if a member has this node's name, the node waits for --replace-after", "error", err)
	}
	return isNew
}
