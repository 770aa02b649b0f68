package snapshot

// etcd acknowledges a write when its log (the WAL) has it, and stores it in member/snap/db about
// 100 ms later. So that file lacks the last writes while etcd runs, and after a crash.
//
// A file of the log is a series of frames, and then zeros. A frame is
//
//	length(7) flags(1) record padding      little-endian; the low three bits of flags count the padding
//
// A record is a protocol buffer with a type and data. The data of an entry is one too, with an index
// and a request.

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	// appliedKey is the key of File.Applied in the bucket meta.
	appliedKey = "consistent_index"

	recordTypeField, recordDataField = 1, 3
	entryRecord                      = 2 // a type of record
	entryTypeField, entryIndexField  = 1, 3
	entryDataField                   = 4
	requestEntry                     = 0 // a type of entry; the others change the members
)

// CountLaterWrites returns how many requests in a file of etcd's log may change a key or a lease,
// and come after an index. As etcd does, it takes a torn frame for the end.
func CountLaterWrites(log io.Reader, applied uint64) (writes int, _ error) {
	in := bufio.NewReader(log)
	for {
		record, err := readFrame(in)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return writes, nil
		}
		if err != nil {
			return writes, err
		}
		if kind, _ := fieldOf(record, recordTypeField); kind != entryRecord {
			continue
		}
		_, entry := fieldOf(record, recordDataField)
		kind, _ := fieldOf(entry, entryTypeField)
		index, _ := fieldOf(entry, entryIndexField)
		_, request := fieldOf(entry, entryDataField)
		if kind == requestEntry && index > applied && isWrite(request) {
			writes++
		}
	}
}

// readFrame returns the next record, or io.EOF.
func readFrame(in io.Reader) ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	length, padding := order.Uint64(head[:])&(1<<56-1), uint64(head[7]&7)
	switch {
	case length == 0:
		return nil, io.EOF
	case length > maxNodeBytes:
		return nil, errDamaged
	}
	var frame bytes.Buffer // it grows only with what the file has
	if _, err := io.CopyN(&frame, in, int64(length+padding)); err != nil {
		return nil, err
	}
	return frame.Bytes()[:length], nil
}

// fieldOf returns a field of a protocol buffer: a number or bytes. A missing one is zero.
func fieldOf(message []byte, want protowire.Number) (number uint64, data []byte) {
	for len(message) > 0 {
		field, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			break
		}
		_, _, tagBytes := protowire.ConsumeTag(message)
		value := message[tagBytes:n]
		switch {
		case field == want && kind == protowire.VarintType:
			number, _ = protowire.ConsumeVarint(value)
		case field == want && kind == protowire.BytesType:
			data, _ = protowire.ConsumeBytes(value)
		}
		message = message[n:]
	}
	return number, data
}

func isWrite(request []byte) bool {
	var r pb.InternalRaftRequest
	if proto.Unmarshal(request, &r) != nil { // such as one of etcd's API 2
		return false
	}
	return r.Put != nil || r.DeleteRange != nil || r.Txn != nil || r.LeaseGrant != nil || r.LeaseRevoke != nil
}
