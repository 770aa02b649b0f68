package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// volume is ext4 on the slow device.
type volume struct{ dir, loop string }

// withVolume calls fn with a new volume. Unmounting it frees the loop device, which ends the
// device's process.
func withVolume(o options, fn func(v volume) error) (err error) {
	v := volume{dir: filepath.Join(o.Dir, "volume")}
	file := filepath.Join(o.Dir, "device")
	if err := errors.Join(os.MkdirAll(v.dir, 0o755), os.WriteFile(file, nil, 0o600)); err != nil {
		return err
	}
	err = startDevice(file, o.delay)
	if err == nil {
		v.loop, err = output("losetup", "--find", "--show", "--direct-io=on", file)
	}
	_ = unix.Unmount(file, unix.MNT_DETACH) // fails if it was not mounted
	if err != nil {
		return fmt.Errorf("the volume needs root, FUSE and a loop device: %w", err)
	}
	err = unix.Mount(v.loop, v.dir, "ext4", 0, "noinit_itable")
	_, detached := output("losetup", "--detach", v.loop)
	if err != nil {
		return fmt.Errorf("mount %s: %w", v.loop, err)
	}
	defer func() { err = errors.Join(err, detached, unix.Unmount(v.dir, unix.MNT_DETACH)) }()
	return fn(v)
}

func startDevice(file string, delay time.Duration) error {
	image, err := os.Create(file + ".image")
	if err != nil {
		return err
	}
	defer func() { _, _ = image.Close(), os.Remove(image.Name()) }() // the device has its own descriptor
	if err := image.Truncate(deviceBytes); err != nil {
		return err
	}
	if _, err := output("mkfs.ext4", "-q", "-m0", "-b4096", "-Tlargefile", "-Elazy_journal_init=1", image.Name()); err != nil {
		return err
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	fuse := os.NewFile(uintptr(fd), "fuse")
	defer func() { _ = fuse.Close() }()
	if err := unix.Mount("cold", file, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", fd, unix.S_IFREG)); err != nil {
		return err
	}
	server := exec.Command("/proc/self/exe")
	server.Env, server.ExtraFiles = []string{deviceVariable + "=" + delay.String()}, []*os.File{fuse, image}
	server.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not take the device from a mounted volume
	return server.Start()
}

func output(name string, args ...string) (string, error) {
	return outputOf(exec.Command(name, args...))
}

func outputOf(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// reads returns how many reads the device has answered.
func (v volume) reads() (n float64) {
	stat, _ := os.ReadFile("/sys/block/" + filepath.Base(v.loop) + "/stat")
	_, _ = fmt.Sscan(string(stat), &n) // n stays 0 after an error
	return n
}

// limit returns how many random pages the device reads in a second, for so many readers.
func (v volume) limit(ctx context.Context, readers int, length time.Duration) (float64, error) {
	const page = 4096
	f, err := os.OpenFile(v.loop, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	aligned, err := unix.Mmap(-1, 0, readers*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return 0, err
	}
	rate, err := drive(ctx, readers, endless, length, func(reader, _ int) error {
		_, err := f.ReadAt(aligned[reader*page:][:page], rand.Int64N(4096)*page) // a part that the image's cache keeps
		return err
	})
	return rate, errors.Join(err, unix.Munmap(aligned))
}

// evict takes the files in a directory out of the page cache, also where a process has mapped them.
func evict(pid int, dir string) error {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(process) }()
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err == nil && strings.Contains(line, dir) {
			span := [2]uintptr{from, to - from}
			// The map may be gone by now. The report shows how many reads reached the device.
			_, _, _ = unix.Syscall6(unix.SYS_PROCESS_MADVISE, uintptr(process), uintptr(unsafe.Pointer(&span)), 1, unix.MADV_PAGEOUT, 0, 0)
		}
	}
	return machine.DropFromCache(dir)
}
