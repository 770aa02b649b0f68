// Package lockpb has the messages of etcd's services Lock and Election. Their generated code is in
// the module of etcd's server, which the product must not need. So they are described here, and
// built at run time. Nothing is registered, so a program may have the generated code too.
//
//	request := lockpb.New("LockRequest")
//	name, lease := request.Bytes("name"), request.Int("lease")
//	response := lockpb.New("LockResponse").With("header", header).With("key", key)
package lockpb

import (
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// messages has a line for each message: its name, and its fields in the order of their numbers.
const messages = `LockRequest name lease
LockResponse header key
UnlockRequest key
CampaignRequest name lease value
CampaignResponse header leader
LeaderKey name key rev lease
LeaderRequest name
LeaderResponse header kv
ResignRequest leader
ProclaimRequest leader value
HeaderResponse header`

var file = sync.OnceValue(func() protoreflect.FileDescriptor {
	f := &descriptorpb.FileDescriptorProto{
		Name: new("lock.proto"), Package: new("lockpb"), Syntax: new("proto3"),
		Dependency: []string{pb.File_rpc_proto.Path(), mvccpb.File_kv_proto.Path()},
	}
	for line := range strings.Lines(messages) {
		words := strings.Fields(line)
		m := &descriptorpb.DescriptorProto{Name: &words[0]}
		for i, name := range words[1:] {
			m.Field = append(m.Field, describe(name, int32(i+1)))
		}
		f.MessageType = append(f.MessageType, m)
	}
	described, err := protodesc.NewFile(f, protoregistry.GlobalFiles)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return described
})

// describe relies on a name having the same type in all messages.
func describe(name string, number int32) *descriptorpb.FieldDescriptorProto {
	f := &descriptorpb.FieldDescriptorProto{Name: &name, Number: &number, Type: descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum()}
	switch name {
	case "header":
		f.TypeName = new(".etcdserverpb.ResponseHeader")
	case "kv":
		f.TypeName = new(".mvccpb.KeyValue")
	case "leader":
		f.TypeName = new(".lockpb.LeaderKey")
	case "lease", "rev":
		f.Type = descriptorpb.FieldDescriptorProto_TYPE_INT64.Enum()
	default:
		f.Type = descriptorpb.FieldDescriptorProto_TYPE_BYTES.Enum()
	}
	return f
}

// Message is a proto.Message. Its methods panic if it lacks the field that they name.
type Message struct{ m protoreflect.Message }

// New returns an empty message. HeaderResponse stands for all responses that have only a header.
func New(name protoreflect.Name) Message {
	return Message{dynamicpb.NewMessage(file().Messages().ByName(name))}
}

// ProtoReflect implements proto.Message.
func (m Message) ProtoReflect() protoreflect.Message { return m.m }

func (m Message) field(name protoreflect.Name) protoreflect.FieldDescriptor {
	return m.m.Descriptor().Fields().ByName(name)
}

// Bytes returns a field.
func (m Message) Bytes(name protoreflect.Name) []byte { return m.m.Get(m.field(name)).Bytes() }

// Int returns a field.
func (m Message) Int(name protoreflect.Name) int64 { return m.m.Get(m.field(name)).Int() }

// Leader returns the field leader, and whether it is set.
func (m Message) Leader() (leader Message, set bool) {
	return Message{m.m.Get(m.field("leader")).Message()}, m.m.Has(m.field("leader"))
}

// With sets a field to a []byte, an int64 or a proto.Message, and returns m.
func (m Message) With(name protoreflect.Name, value any) Message {
	if inner, ok := value.(proto.Message); ok {
		value = inner.ProtoReflect()
	}
	m.m.Set(m.field(name), protoreflect.ValueOf(value))
	return m
}
