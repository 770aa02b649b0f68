package backup

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// bucketHelp ends the help of each command that takes a bucket.
const bucketHelp = `

For s3://BUCKET/PREFIX, the endpoint, the region and the credentials come from AWS's
variables and files: AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_PROFILE, ….`

// defaultTimeout is that of a backup's nodes, and of a bucket.
const defaultTimeout = 30 * time.Second

// access has the flags that say how to reach a bucket.
type access struct{ instanceRole bool }

func (a *access) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&a.instanceRole, "s3-instance-role", false, "without other credentials, ask the cloud's metadata service for those of this machine or container")
}

func (a *access) open(cmd *cobra.Command, address string) (*s3.Store, error) {
	o := s3.Options{Timeout: defaultTimeout, InstanceRole: a.instanceRole}
	o.Say = func(format string, args ...any) { cli.Say(cmd.ErrOrStderr(), format, args...) }
	if flag := cmd.Flags().Lookup("timeout"); flag != nil && flag.Changed {
		o.Timeout, _ = time.ParseDuration(flag.Value.String()) // the flag has checked it
	}
	return s3.Open(address, o)
}

func checkBucket(address string) error {
	if err := s3.CheckAddress(address); err != nil {
		return cli.Usagef("%v", err)
	}
	return nil
}

// origin is a backup that is read, and the flags that give access to it.
type origin struct {
	access
	name          string
	identityFiles []string
	identities    *seal.Identities // set by check
}

func (o *origin) register(cmd *cobra.Command) {
	o.access.register(cmd)
	cmd.Flags().StringArrayVar(&o.identityFiles, "identity", nil, "`file` with a private key of age, for an encrypted backup; may be repeated")
}

// check refuses a name that cannot be meant, and reads the keys.
func (o *origin) check(cmd *cobra.Command) (err error) {
	if err := checkSource(o.name, cmd.InOrStdin()); err != nil {
		return err
	}
	if o.identities, err = seal.ReadIdentities(o.identityFiles); err != nil {
		return cli.Usagef("--identity: %v", err)
	}
	return nil
}
