package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// shrinkTimeout leaves time for the report, before Helm gives up after five minutes.
	shrinkTimeout = 2 * time.Minute
	// tidyTimeout applies if no pod goes. The upgrade may be what repairs the cluster.
	tidyTimeout = 15 * time.Second
	// serviceLag is how long a Service may still lead to a pod that is not ready.
	serviceLag = 3 * time.Second
)

func newShrink() *cobra.Command {
	c := cli.Connection{SingleAttempt: true}
	s := shrinker{replicas: 1}
	cmd := c.Command(false, "shrink STATEFULSET", "Remove the members that a lower number of replicas ends, and delete their claims", "",
		func(cmd *cobra.Command, sdk *client.Client, args []string) (err error) {
			if s.api, err = inPod(); err != nil {
				return err
			}
			s.name, s.ask, s.out = args[0], sdk.Do, cmd.OutOrStdout()
			s.announce = func(ctx context.Context, addr string) error {
				node, err := c.Dial(addr)
				if err != nil {
					return err
				}
				_, err = node.Do(ctx, "RAFTCASK", "LEAVE", "SOON")
				return errors.Join(err, node.Close())
			}
			return s.run(cmd.Context())
		})
	cmd.Flags().Var(flagset.Count(&s.replicas, 1, 99), "replicas", "number of pods that stay")
	_ = cmd.MarkFlagRequired("replicas") // it exists
	load, run := cmd.PreRunE, cmd.RunE
	cmd.PreRunE = nil
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		noLogin := load(cmd, args)
		if noLogin == nil {
			_, noLogin = c.Options()
		}
		if noLogin == nil {
			return run(cmd, args)
		}
		api, err := inPod()
		if err != nil {
			return noLogin
		}
		s.api, s.name, s.out = api, args[0], cmd.OutOrStdout()
		return s.runWithoutLogin(cmd.Context(), noLogin)
	}
	return cmd
}

// shrinker prepares a StatefulSet for a lower number of replicas.
//
// The StatefulSet's own policy for claims cannot do its work: that would also delete all data at
// "kubectl scale --replicas 0". A claim goes only when the cluster takes writes without its node.
type shrinker struct {
	api      *api
	ask      func(ctx context.Context, args ...any) (any, error) // sends a command to the cluster
	announce func(ctx context.Context, addr string) error        // tells one node that it leaves soon
	out      io.Writer
	name     string
	replicas int
	drained  bool
}

func (s *shrinker) run(ctx context.Context) error {
	set, err := s.api.statefulSet(ctx, s.name)
	if errors.Is(err, errNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	limit, shrinks := tidyTimeout, set.Spec.Replicas > s.replicas
	if shrinks {
		limit = shrinkTimeout
	}
	gone, err := s.removeMembers(ctx, limit)
	if err != nil && shrinks {
		return fmt.Errorf("%s keeps its %d pods and their volumes: %w; repeat the command when that is repaired", s.name, set.Spec.Replicas, err)
	}
	if err != nil {
		_, err = fmt.Fprintf(s.out, "no pod goes, so the cluster stays as it is: %v\n", err)
		return err
	}
	for i := s.replicas; i < set.Spec.Replicas; i++ {
		gone = append(gone, s.pod(i))
	}
	slices.Sort(gone)
	for _, pod := range slices.Compact(gone) {
		if err := s.api.do(ctx, http.MethodDelete, claims, claimOf(pod), nil); err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		fmt.Fprintf(s.out, "the claim %s goes with its pod\n", claimOf(pod))
	}
	return nil
}

// runWithoutLogin succeeds if no pod goes. Argo CD runs the hook before each sync, also before the
// one that makes the Secret.
func (s *shrinker) runWithoutLogin(ctx context.Context, noLogin error) error {
	set, err := s.api.statefulSet(ctx, s.name)
	switch {
	case errors.Is(err, errNotFound):
		return nil
	case err != nil:
		return err
	case set.Spec.Replicas > s.replicas:
		return fmt.Errorf("%s keeps its %d pods and their volumes: %w", s.name, set.Spec.Replicas, noLogin)
	}
	_, err = fmt.Fprintf(s.out, "no pod goes, so the cluster stays as it is: %v\n", noLogin)
	return err
}

// removeMembers removes one member after the other, and returns their names.
func (s *shrinker) removeMembers(ctx context.Context, limit time.Duration) (gone []string, reason error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		name, err := s.removeNext(ctx)
		if name != "" {
			gone = append(gone, name)
		} else if err == nil {
			return gone, nil
		}
		if err != nil && (reason == nil || ctx.Err() == nil) { // the refusal says more than the time-out
			reason = err
		}
		if !wait.For(ctx, pause) {
			return nil, cmp.Or(reason, context.Cause(ctx))
		}
	}
}

// removeNext returns the name of the member that it has removed or tried to remove, or "".
func (s *shrinker) removeNext(ctx context.Context) (name string, err error) {
	var members cluster.Members
	if err := s.askJSON(ctx, &members, "MEMBERS"); err != nil {
		return "", err
	}
	next, err := s.next(&members)
	if next == nil {
		return "", err
	}
	if !s.drained {
		s.drain(ctx, members.Members)
		s.drained = true
	}
	var result cluster.AdminResult
	if err = s.askJSON(ctx, &result, "REMOVE", next.RaftID); err == nil {
		fmt.Fprintln(s.out, result.Message)
	}
	return next.ID, err
}

// drain takes the nodes that leave out of the Service, so that a client whose connection they close
// reaches a node that stays. A failure only costs such a client further attempts.
func (s *shrinker) drain(ctx context.Context, nodes []cluster.Status) {
	ctx, cancel := context.WithTimeout(ctx, shrinkTimeout/4)
	defer cancel()
	var told []string
	for _, node := range nodes {
		if s.leaves(node.ID) && node.Ready && s.announce(ctx, node.RespAddr) == nil {
			told = append(told, node.ID)
		}
	}
	for _, pod := range told {
		for s.api.isReady(ctx, pod) {
			wait.For(ctx, pause)
		}
	}
	if len(told) > 0 {
		wait.For(ctx, serviceLag)
	}
}

// next returns the member to remove, or nil if none is left. After an error, no member and no claim
// may go.
func (s *shrinker) next(m *cluster.Members) (next *cluster.Status, err error) {
	if !m.Writes {
		return nil, errors.New(m.Summary)
	}
	for i, node := range m.Members {
		switch {
		case !s.leaves(node.ID):
		case node.Disk.Troubled() && node.Disk.Fault == datadir.LastCopy:
			return nil, fmt.Errorf("%s may have the last copy of acknowledged writes", node.ID)
		case node.ClusterID != "" && node.ClusterID != m.ClusterID:
			return nil, fmt.Errorf("%s has the data of another cluster, %s", node.ID, node.ClusterID)
		case node.Vote == cluster.NotMember:
		case next == nil || node.Role == cluster.RoleUnreachable || next.Role == cluster.RoleLeader:
			next = &m.Members[i] // first those that are down, and the leader last
		}
	}
	for i := 0; next != nil && i < s.replicas; i++ {
		serves := func(node cluster.Status) bool {
			return node.ID == s.pod(i) && node.Vote != cluster.NotMember && node.Ready
		}
		if !slices.ContainsFunc(m.Members, serves) {
			return nil, fmt.Errorf("%s is to stay, but is not ready", s.pod(i))
		}
	}
	return next, nil
}

func (s *shrinker) pod(ordinal int) string { return s.name + "-" + strconv.Itoa(ordinal) }

// leaves reports whether a node is one of the StatefulSet's pods, and does not stay.
func (s *shrinker) leaves(node string) bool {
	ordinal, err := strconv.Atoi(strings.TrimPrefix(node, s.name+"-"))
	return err == nil && ordinal >= s.replicas && node == s.pod(ordinal)
}

func (s *shrinker) askJSON(ctx context.Context, into any, args ...any) error {
	answer, err := s.ask(ctx, append([]any{"RAFTCASK"}, args...)...)
	if err != nil {
		return err
	}
	text, _ := answer.(string) // anything else is no JSON either
	return json.Unmarshal([]byte(text), into)
}
