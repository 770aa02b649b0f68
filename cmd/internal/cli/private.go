package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// ProtectOutput must precede the first byte of a secret or of all the data. If the shell has
// redirected standard output to a file, only the owner can open that file from now on.
func ProtectOutput(cmd *cobra.Command) error {
	const groupAndOthers = 0o077
	file, isFile := cmd.OutOrStdout().(*os.File)
	if !isFile || !native.HasModes {
		return nil
	}
	info, err := file.Stat()
	if err == nil && info.Mode().IsRegular() && info.Mode()&groupAndOthers != 0 {
		err = file.Chmod(info.Mode().Perm() &^ groupAndOthers)
	}
	if err != nil {
		return fmt.Errorf("nothing was written, because other users could read the output: %w; run \"umask 077\", and redirect it to a new file", err)
	}
	return nil
}
