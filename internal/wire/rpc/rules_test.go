package rpc

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/descriptors"
)

// The list of methods comes from the protobuf descriptors, so new methods are covered
// automatically.
func TestEveryMethodHasAccessRule(t *testing.T) {
	served := []string{"ServerReflection/" + reflectionMethod, healthService + "/Check", healthService + "/Watch"}
	for _, f := range descriptors.Files {
		d := &descriptorpb.FileDescriptorProto{}
		if err := proto.Unmarshal([]byte(f.Proto), d); err != nil {
			t.Fatal(err)
		}
		for _, s := range d.Service {
			for _, m := range s.Method {
				served = append(served, s.GetName()+"/"+m.GetName())
			}
		}
	}
	if err := access.Complete(access.RPC, served); err != nil {
		t.Error(err)
	}
}
