//go:build !linux

package rawtcp

func setCork(int, int) (done bool) { return false }
