package keel

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/structpb"
)

func TestProtobufSchemasDescribeEachShapeOfField(t *testing.T) {
	for want, m := range map[string]proto.Message{
		`"fields","number":1,"type":"map[string]message","message":2`:          &structpb.Struct{},
		`"struct_value","number":5,"type":"message in oneof kind","message":1`: &structpb.Struct{},
		`"values","number":1,"type":"[]message","message":2`:                   &structpb.ListValue{},
		`"name_part","number":1,"type":"string","required":true`:               &descriptorpb.FileDescriptorSet{},
	} {
		for _, m := range []proto.Message{m, dynamicpb.NewMessage(m.ProtoReflect().Descriptor())} {
			if got, err := SchemaOf(Proto(m)); err != nil || !strings.Contains(got, want) {
				t.Errorf("%T: %s, %v; want %s in it", m, got, err, want)
			}
		}
	}
}
