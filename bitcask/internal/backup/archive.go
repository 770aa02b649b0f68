package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// An archive is a tar file (ustar) with the files of a backup, so tar unpacks it into one:
//
//	MANIFEST | the segments of the checkpoint, by id | the empty active segment | tar's end
//
// The manifest fixes the name, the size and the order of all that follows. A reader accepts nothing
// else, and never uses a name from the archive as a path.

const (
	tarBlockBytes    = 512
	maxManifestBytes = 64 << 20 // enough for 100,000 segments
	maxPaddingBytes  = 1 << 20  // zeros after the end; tools round an archive up to their block size
)

// writeArchive needs memory for one frame, whatever the size of the source.
func writeArchive(ctx context.Context, w io.Writer, source *Source) (Report, error) {
	meta := source.Meta
	meta.Name = backupName
	active := disk.SegmentMeta{ID: idAfter(meta.Segments), UID: disk.NewUID()}
	m := manifestOf(source.StoreID, meta, active.ID, active.UID)
	m.Checkpoints = []disk.Checkpoint{meta}
	manifest, err := disk.EncodeManifest(m)
	err = errors.Join(err, m.Validate())
	if err != nil {
		return Report{}, err
	}
	out := tar.NewWriter(w)
	if err := addFile(out, disk.ManifestName, manifest); err != nil {
		return Report{}, err
	}
	report := Report{Index: meta.AppliedIndex, Term: meta.AppliedTerm, Segments: len(source.Files), CopiedSegments: len(source.Files)}
	progress := source.progress()
	for _, seg := range source.Files {
		err := addSegment(out, seg, func(n int64) error {
			progress(report.Bytes + n)
			return context.Cause(ctx)
		})
		if err != nil {
			return Report{}, err
		}
		report.Bytes += seg.Size.Load()
	}
	report.CopiedBytes = report.Bytes
	if err := addFile(out, disk.SegmentName("", active.ID), disk.EncodeSegmentHeader(active.UID, disk.LogSegment, source.StoreID)); err != nil {
		return Report{}, err
	}
	return report, out.Close()
}

func addHeader(out *tar.Writer, name string, size int64) error {
	return out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: time.Now().Truncate(time.Second), Format: tar.FormatUSTAR})
}

func addFile(out *tar.Writer, name string, data []byte) error {
	if err := addHeader(out, name, int64(len(data))); err != nil {
		return err
	}
	_, err := out.Write(data)
	return err
}

// addSegment reads a segment once, and checks the very bytes that it writes. It calls step with the
// number of bytes so far.
func addSegment(out *tar.Writer, seg *disk.Segment, step func(n int64) error) error {
	size := seg.Size.Load()
	if err := addHeader(out, disk.SegmentName("", seg.ID), size); err != nil {
		return err
	}
	var (
		window     []byte // the bytes from start to end; a scan never goes back before its last read
		start, end int64
		failed     error
	)
	read := func(p []byte, offset int64) error {
		for failed == nil && end < offset+int64(len(p)) {
			keep, n := min(offset, end), min(copyBytes, size-end)
			window, start = window[:copy(window, window[keep-start:])], keep
			window = slices.Grow(window, int(n))[:len(window)+int(n)]
			fresh := window[end-start:]
			_, failed = seg.ReadAt(fresh, end)
			if failed == nil {
				_, failed = out.Write(fresh)
			}
			end += n
			if failed == nil {
				failed = step(end)
			}
		}
		if failed == nil {
			copy(p, window[offset-start:])
		}
		return failed
	}
	passing, err := disk.CheckSegment(sourceFile{size: size, read: read}, "", disk.SegmentMeta{ID: seg.ID, UID: seg.UID, Kind: seg.Kind, Size: size})
	if err == nil {
		passing.Name = seg.Name
		err = passing.Scan(nil)
	}
	if failed != nil {
		return failed
	}
	return err
}

// RestoreArchive is Restore for an archive. It reads r once, to its end.
func RestoreArchive(ctx context.Context, fs vfs.FS, r io.Reader, dst string) (Report, error) {
	in := &archiveReader{r: bufio.NewReader(r)}
	m, err := in.manifest()
	if err != nil {
		return Report{}, err
	}
	source := &Source{Path: "an archive", StoreID: disk.NewUID(), Meta: *backupIn(m), once: true}
	source.Finish = func() error { return in.end(m) }
	for _, meta := range source.Meta.Segments {
		name := disk.SegmentName("", meta.ID)
		source.Files = append(source.Files, &disk.Segment{Name: name, File: sourceFile{size: meta.Size, read: func(p []byte, offset int64) error {
			if offset == 0 {
				if err := in.expect(name, meta.Size); err != nil {
					return err
				}
			}
			return in.fill(p)
		}}})
	}
	return restore(ctx, fs, source, dst, m.NextID)
}

// archiveReader reads the files of an archive. It leaves only the headers to package tar, which
// accepts an archive without an end, and anything as padding.
type archiveReader struct {
	r      io.Reader
	offset int64
}

func (a *archiveReader) manifest() (*disk.Manifest, error) {
	h, err := a.header()
	otherFile := err == nil && (h.Name != disk.ManifestName || h.Size > maxManifestBytes)
	if otherFile || errors.Is(err, disk.ErrCorrupt) {
		return nil, fmt.Errorf("%w: this is not the beginning of an archive of a backup (if it is compressed, decompress it first)", disk.ErrNoBackup)
	}
	if err != nil {
		return nil, err
	}
	var data bytes.Buffer // grows with what arrives, not with what the header claims
	for piece := make([]byte, 4<<10); int64(data.Len()) < h.Size; data.Write(piece) {
		piece = piece[:min(int64(len(piece)), h.Size-int64(data.Len()))]
		if err := a.fill(piece); err != nil {
			return nil, err
		}
	}
	m, err := disk.DecodeManifest(data.Bytes())
	switch {
	case err != nil:
	case backupIn(m) == nil || m.NextID > math.MaxInt32:
		err = errors.New("it is not that of a backup")
	default:
		err = checkCheckpoint(backupIn(m))
	}
	if err != nil {
		return nil, a.damaged("%s: %v", disk.ManifestName, err)
	}
	return m, nil
}

// end reads all that follows the segments of the checkpoint.
func (a *archiveReader) end(m *disk.Manifest) error {
	if err := a.expect(disk.SegmentName("", m.Active), disk.SegmentHeaderBytes); err != nil {
		return err
	}
	active := make([]byte, disk.SegmentHeaderBytes)
	if err := a.fill(active); err != nil {
		return err
	}
	if _, _, _, err := disk.DecodeSegmentHeader(active); err != nil {
		return a.damaged("%v", err)
	}
	if err := a.zeros(a.padding() + 2*tarBlockBytes); err != nil {
		return err
	}
	rest, err := io.ReadAll(io.LimitReader(a.r, maxPaddingBytes+1))
	if err == nil && (len(rest) > maxPaddingBytes || !allZero(rest)) {
		return a.damaged("there is more after its end")
	}
	return err
}

// expect reads the header of the next file.
func (a *archiveReader) expect(name string, size int64) error {
	h, err := a.header()
	if err == nil && (h.Name != name || h.Size != size) {
		return a.damaged("it has %q with %d bytes in the place of %s with %d", h.Name, h.Size, name, size)
	}
	return err
}

func (a *archiveReader) header() (*tar.Header, error) {
	if err := a.zeros(a.padding()); err != nil {
		return nil, err
	}
	block := make([]byte, tarBlockBytes)
	if err := a.fill(block); err != nil {
		return nil, err
	}
	h, err := tar.NewReader(bytes.NewReader(block)).Next()
	const afterSum = 154 // the header's checksum covers neither itself nor the two bytes after its digits
	if err != nil || h.Typeflag != tar.TypeReg || string(block[afterSum:afterSum+2]) != "\x00 " {
		return nil, a.damaged("the header of a plain file is missing")
	}
	return h, nil
}

func (a *archiveReader) padding() int64 { return -a.offset & (tarBlockBytes - 1) }

func (a *archiveReader) zeros(n int64) error {
	b := make([]byte, n)
	err := a.fill(b)
	if err == nil && !allZero(b) {
		return a.damaged("there is data where only zeros belong")
	}
	return err
}

func (a *archiveReader) fill(p []byte) error {
	n, err := io.ReadFull(a.r, p)
	a.offset += int64(n)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: the archive is truncated: it ends after %d bytes", disk.ErrNoBackup, a.offset)
	}
	return err
}

func (a *archiveReader) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: the archive is damaged before byte %d: %s", disk.ErrCorrupt, a.offset, fmt.Sprintf(format, args...))
}

func allZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }
