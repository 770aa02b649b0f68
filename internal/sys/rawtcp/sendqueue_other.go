//go:build !linux

package rawtcp

func sendQueue(int, bool) SendQueue { return SendQueue{} }

func peerHasClosed(int) bool { return false }
