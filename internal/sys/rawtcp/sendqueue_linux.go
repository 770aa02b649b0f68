package rawtcp

import (
	"time"

	"golang.org/x/sys/unix"
)

// sendQueue asks for the reset last, because a Unix socket drops its queue after one.
func sendQueue(fd int, local bool) (q SendQueue) {
	if n, err := unix.IoctlGetUint32(fd, unix.SIOCOUTQ); err == nil {
		q.Bytes = int(n)
	}
	if local {
		events := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		_, _ = unix.Poll(events, 0) // it is interrupted only if there is no event
		q.Reset = events[0].Revents&unix.POLLERR != 0
		q.Ended = events[0].Revents&unix.POLLRDHUP != 0
	} else if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
		q.Silent = info.Unacked > 0 || info.Probes > 0
		q.Reset = info.State == unix.BPF_TCP_CLOSE
		q.InputAge = time.Duration(info.Last_data_recv) * time.Millisecond
		q.Unheard = min(q.InputAge, time.Duration(info.Last_ack_recv)*time.Millisecond)
	}
	return q
}

func peerHasClosed(fd int) bool {
	events := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	_, _ = unix.Poll(events, 0) // it is interrupted only if there is no event
	return events[0].Revents != 0
}
