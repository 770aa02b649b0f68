package main

// The slow device is one file of a FUSE file system, below a loop device. dm-delay would be
// simpler, but many kernels lack it. The layouts are those of linux/fuse.h, version 7.31.

import (
	"encoding/binary"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// deviceVariable makes this program serve the device. Its value is the time of a read.
	deviceVariable = "RAFTCASK_BENCH_DEVICE"
	deviceBytes    = 32 << 30
	requestBytes   = 1 << 20

	inHeaderBytes, outHeaderBytes, writeHeaderBytes = 40, 16, 40

	opForget, opGetattr, opOpen, opRead, opWrite, opStatfs = 2, 3, 14, 15, 16, 17
	opRelease, opInit, opInterrupt, opBatchForget          = 18, 26, 36, 42
)

var native = binary.NativeEndian

// device answers any number of reads at once, each after the delay. Writes and syncs don't wait.
type device struct {
	fuse    int
	image   *os.File
	delay   time.Duration
	pending []pendingRead // oldest first
	out     []byte
}

type pendingRead struct {
	id     uint64
	offset int64
	bytes  uint32
	due    time.Time
}

// serveDevice runs until the kernel no longer uses the file. It inherits /dev/fuse and the image.
func serveDevice(delay time.Duration) error {
	d := device{fuse: 3, image: os.NewFile(4, "image"), delay: delay, out: make([]byte, outHeaderBytes+requestBytes)}
	if err := unix.SetNonblock(d.fuse, true); err != nil {
		return err
	}
	in := make([]byte, 2*requestBytes)
	for {
		pause := d.answerDue()
		n, err := unix.Read(d.fuse, in)
		switch {
		case err == nil:
			d.take(in[:n])
		case errors.Is(err, unix.ENODEV):
			return nil
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR), errors.Is(err, unix.ENOENT):
			_, _ = unix.Ppoll([]unix.PollFd{{Fd: int32(d.fuse), Events: unix.POLLIN}}, new(unix.NsecToTimespec(int64(pause))), nil) // the next read tells
		default:
			return err
		}
	}
}

// answerDue returns the time until the next read is due.
func (d *device) answerDue() time.Duration {
	for ; len(d.pending) > 0; d.pending = d.pending[1:] {
		r := d.pending[0]
		if left := time.Until(r.due); left > 0 {
			return left
		}
		n, err := d.image.ReadAt(d.out[outHeaderBytes:][:r.bytes], r.offset)
		d.send(r.id, n, err)
	}
	return time.Minute
}

func (d *device) take(request []byte) {
	id, body := native.Uint64(request[8:]), request[inHeaderBytes:]
	reply := func(value any) {
		n, err := binary.Encode(d.out[outHeaderBytes:], native, value)
		d.send(id, n, err)
	}
	switch native.Uint32(request[4:]) {
	case opRead:
		d.pending = append(d.pending, pendingRead{id, int64(native.Uint64(body[8:])), native.Uint32(body[16:]), time.Now().Add(d.delay)})
	case opWrite:
		n, _ := d.image.WriteAt(body[writeHeaderBytes:], int64(native.Uint64(body[8:]))) // the kernel takes a short write for an error
		reply([]uint32{uint32(n), 0})
	case opInit:
		const asyncRead, bigWrites, asyncDirect, maxPages = 1, 1 << 5, 1 << 15, 1 << 22
		reply(initOut{
			Major: 7, Minor: 31, Flags: asyncRead | bigWrites | asyncDirect | maxPages,
			MaxBackground: 1024, Congestion: 1024, MaxWrite: requestBytes, MaxPages: uint16(requestBytes / os.Getpagesize()),
		})
	case opGetattr:
		reply(attrOut{ValidSeconds: 24 * 3600, Inode: 1, Size: deviceBytes, Mode: unix.S_IFREG | 0o600, Links: 1})
	case opOpen:
		reply([16]byte{})
	case opStatfs:
		reply([80]byte{})
	case opRelease:
		d.send(id, 0, nil)
	case opForget, opBatchForget, opInterrupt: // these have no reply
	default:
		d.send(id, 0, unix.ENOSYS)
	}
}

type initOut struct {
	Major, Minor, _, Flags    uint32
	MaxBackground, Congestion uint16
	MaxWrite, _               uint32
	MaxPages                  uint16
	_                         [34]byte
}

type attrOut struct {
	ValidSeconds, _, Inode, Size uint64
	_                            [44]byte
	Mode, Links                  uint32
	_                            [20]byte
}

// send answers a request with an error, or with the n bytes that follow the header in d.out.
func (d *device) send(id uint64, n int, err error) {
	var errno unix.Errno
	if err != nil {
		n, errno = 0, unix.EIO
		errors.As(err, &errno)
	}
	native.PutUint32(d.out, uint32(outHeaderBytes+n))
	native.PutUint32(d.out[4:], -uint32(errno))
	native.PutUint64(d.out[8:], id)
	_, _ = unix.Write(d.fuse, d.out[:outHeaderBytes+n]) // fails if the request was withdrawn
}
