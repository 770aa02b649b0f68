package native

import (
	"cmp"
	"os/exec"
)

func startTied(cmd *exec.Cmd, tie Tie) (release func(), _ error) {
	cmd.SysProcAttr.Pdeathsig = cmp.Or(cmd.SysProcAttr.Pdeathsig, tie.OnDeath)
	return func() {}, cmd.Start()
}
