//go:build !linux

package nodetest

// holdPorts does nothing. macOS lets connections hang at a port that is bound and does not listen.
// It also hands out ports in turn, as Windows does, so a port stays free for a long time.
func (*member) holdPorts() {}

func (*member) releasePorts() {}
