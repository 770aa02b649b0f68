package etcd

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

func (j *jsonWire) send(m proto.Message) (err error) {
	var b bytes.Buffer
	if j.manyLeave {
		b.WriteString(`{"result":`)
	}
	s, ok := m.(*spliced)
	if ok {
		m = s.Message
	}
	room := 3 * int64(proto.Size(m)) // Base64 twice, and the names of the fields
	j.conn.owner.Memory.Take(room)
	defer j.conn.owner.Memory.Take(-room)
	switch {
	case j.conn.owner.Memory.Closed():
		return errMemory
	case ok && len(s.chunks) > 0:
		err = j.writeSpliced(&b, s)
	default:
		err = j.writeMessage(&b, m)
	}
	if err != nil {
		return err
	}
	if j.manyLeave {
		b.WriteString("}\n")
	}
	return j.write(b.Bytes())
}

// writeMessage writes a message, which it changes, and leaves its last piece in b. protojson would
// make six copies of a long value, so it gets a mark in its place. The value is encoded on its way.
func (j *jsonWire) writeMessage(b *bytes.Buffer, m proto.Message) error {
	if proto.Size(m) <= smallBytes {
		return appendJSON(b, m)
	}
	prefix, long := rand.Text(), map[string][]byte{}
	_ = protorange.Range(m.ProtoReflect(), func(at protopath.Values) error { // it returns only this function's error
		if message, ok := at.Index(-1).Value.Interface().(protoreflect.Message); ok {
			if kv, ok := message.Interface().(*mvccpb.KeyValue); ok && len(kv.Value) > smallBytes {
				mark := fmt.Appendf(nil, "%s%d", prefix, len(long))
				long[base64.StdEncoding.EncodeToString(mark)] = kv.Value
				kv.Value = mark
			}
		}
		return nil
	})
	var text bytes.Buffer
	if err := appendJSON(&text, m); err != nil {
		return err
	}
	for part := range bytes.SplitAfterSeq(text.Bytes(), []byte(`"`)) {
		value, isMark := long[string(bytes.TrimSuffix(part, []byte(`"`)))]
		if !isMark {
			b.Write(part)
			continue
		}
		for piece := range slices.Chunk(value, smallBytes/4*3) { // Base64 pads no multiple of three
			b.Write(base64.StdEncoding.AppendEncode(b.AvailableBuffer(), piece))
			if err := j.write(b.Bytes()); err != nil {
				return err
			}
			b.Reset()
		}
		b.WriteString(`"`)
	}
	return nil
}

func appendJSON(b *bytes.Buffer, m proto.Message) error {
	loose, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return status.Errorf(codes.Internal, "raftcask: encode the answer: %v", err)
	}
	return json.Compact(b, loose) // protojson adds spaces at random, and scripts search the text
}

// writeSpliced writes a message in pieces, and leaves the last one in b. The fields keep their
// order.
func (j *jsonWire) writeSpliced(b *bytes.Buffer, s *spliced) (err error) {
	whole := s.ProtoReflect()
	field, before, after := whole.Descriptor().Fields().ByNumber(s.field), whole.New(), whole.New()
	for f, value := range whole.Range {
		if f.Number() < s.field {
			before.Set(f, value)
		} else {
			after.Set(f, value)
		}
	}
	element, separator := whole.NewField(field).List().NewElement().Message().Interface(), `,"`+string(field.Name())+`":[`
	if err := appendJSON(b, before.Interface()); err != nil { // it has a header
		return err
	}
	b.Truncate(b.Len() - len("}"))
	for _, chunk := range s.chunks {
		eachMessage(chunk.ReadOnlyData(), func(_ protowire.Number, encoded []byte) {
			if err == nil && b.Len() >= smallBytes {
				err = j.write(b.Bytes())
				b.Reset()
			}
			if err == nil {
				b.WriteString(separator)
				separator, err = ",", errors.Join(proto.Unmarshal(encoded, element), j.writeMessage(b, element))
			}
		})
	}
	var rest bytes.Buffer
	if err = cmp.Or(err, appendJSON(&rest, after.Interface())); err != nil {
		return err
	}
	if b.WriteString("]"); rest.Len() > len("{}") {
		b.WriteString(",")
	}
	b.Write(rest.Bytes()[len("{"):])
	return nil
}
