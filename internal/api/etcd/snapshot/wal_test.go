package snapshot

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// frameOf is an entry as etcd logs it. tests/etcd reads the log of a real etcd.
func frameOf(index uint64, request *pb.InternalRaftRequest) []byte {
	message := func(numberField protowire.Number, number uint64, dataField protowire.Number, data []byte) []byte {
		b := protowire.AppendVarint(protowire.AppendTag(nil, numberField, protowire.VarintType), number)
		return protowire.AppendBytes(protowire.AppendTag(b, dataField, protowire.BytesType), data)
	}
	data, _ := proto.Marshal(request)
	record := message(recordTypeField, entryRecord, recordDataField, message(entryIndexField, index, entryDataField, data))
	padding := -len(record) & 7
	frame := order.AppendUint64(nil, uint64(len(record))|uint64(0x80|padding)<<56)
	return append(append(frame, record...), make([]byte, padding)...)
}

func someLog() []byte {
	put := &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k")}}
	compaction := &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 2}}
	return bytes.Join([][]byte{frameOf(5, put), frameOf(6, put), frameOf(7, compaction), frameOf(8, put)}, nil)
}

func TestOnlyWholeLaterWritesOfTheLogCount(t *testing.T) {
	log := someLog()
	for _, c := range []struct {
		log     []byte
		applied uint64
		want    int
	}{{log, 5, 2}, {log, 8, 0}, {append(someLog(), make([]byte, 100)...), 4, 3}, {log[:len(log)-3], 6, 0}} {
		if got, err := CountLaterWrites(bytes.NewReader(c.log), c.applied); got != c.want || err != nil {
			t.Errorf("%d bytes, after entry %d: %d writes, %v; want %d", len(c.log), c.applied, got, err, c.want)
		}
	}
}

func FuzzLog(f *testing.F) {
	f.Add(someLog())
	f.Fuzz(func(t *testing.T, log []byte) {
		if writes, _ := CountLaterWrites(bytes.NewReader(log), 0); writes > len(log)/8 {
			t.Errorf("%d writes in %d bytes", writes, len(log))
		}
	})
}
