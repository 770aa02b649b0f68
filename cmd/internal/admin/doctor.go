package admin

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/server/admin/doctor"
)

// NewDoctor returns the command "doctor".
func NewDoctor() *cobra.Command {
	var c cli.Connection
	return c.Command(true, "doctor", "Check every node of a cluster, and say what to do",
		`Check every node of a cluster, and say what to do about each finding: majority,
versions, settings, clocks, sync times, disk, memory, files, clients, job queues,
certificates, security and the age of the last backup.

It changes nothing, and works without a leader too. The user must be allowed to
run RAFTCASK MEMBERS. The exit code is 1 if something needs action, or if no
node answers.`,
		func(cmd *cobra.Command, sdk *client.Client, _ []string) error {
			v, err := askMembers(cmd.Context(), sdk)
			if err != nil {
				return err
			}
			report := doctor.Check(withVitals(cmd.Context(), &c, v))
			if err := c.Print(cmd.OutOrStdout(), report); err != nil {
				return err
			}
			if report.NeedsAction {
				return cli.ErrReported
			}
			return nil
		})
}

func askMembers(ctx context.Context, sdk *client.Client) (doctor.Answer, error) {
	v := doctor.Answer{Asked: time.Now()}
	err := askJSON(ctx, sdk, &v.Members, "MEMBERS")
	v.Answered = time.Now()
	return v, err
}

// secondVisitTimeout is enough for a node that waits for others that are down.
const secondVisitTimeout = 3 * time.Second

// withVitals returns v, or a better answer from another node. A node of a release without vitals
// also drops those of the other nodes from its answer.
func withVitals(ctx context.Context, c *cli.Connection, v doctor.Answer) doctor.Answer {
	measured := func(n cluster.Status) bool { return n.Vitals != nil }
	if slices.ContainsFunc(v.Members.Members, measured) {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, secondVisitTimeout)
	defer cancel()
	addrs := slices.Clone(c.Addrs) // this machine may not reach the advertised addresses
	for _, n := range v.Members.Members {
		if n.Role != cluster.RoleUnreachable && !slices.Contains(addrs, n.RespAddr) {
			addrs = append(addrs, n.RespAddr)
		}
	}
	answers := make(chan doctor.Answer, len(addrs))
	for _, addr := range addrs {
		go func() { // ends with ctx
			var other doctor.Answer // stays empty after an error; then the first answer must do
			if sdk, err := c.Dial(addr); err == nil {
				other, _ = askMembers(ctx, sdk)
				_ = sdk.Close()
			}
			answers <- other
		}()
	}
	for range addrs {
		other := <-answers
		if other.ClusterID == v.ClusterID && other.Writes == v.Writes && slices.ContainsFunc(other.Members.Members, measured) {
			v = other
			cancel()
		}
	}
	return v
}
