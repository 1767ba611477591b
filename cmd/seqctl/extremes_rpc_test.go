package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/descriptors"
)

// publicMethods returns the RPCs of all services except those between nodes, by name.
func publicMethods(t *testing.T) map[string]protoreflect.MethodDescriptor {
	var set descriptorpb.FileDescriptorSet
	for _, f := range descriptors.Files {
		file := new(descriptorpb.FileDescriptorProto)
		testenv.Must(t, proto.Unmarshal([]byte(f.Proto), file))
		set.File = append(set.File, file)
	}
	files, err := protodesc.NewFiles(&set)
	testenv.Must(t, err)
	methods := map[string]protoreflect.MethodDescriptor{}
	for file := range files.RangeFiles {
		if slices.Contains([]string{"peer.proto", "sets.proto", "store.proto"}, file.Path()) {
			continue
		}
		for i := range file.Services().Len() {
			all := file.Services().Get(i).Methods()
			for j := range all.Len() {
				name := string(all.Get(j).Name())
				if methods[name] != nil {
					t.Fatalf("two services have an RPC %s", name)
				}
				methods[name] = all.Get(j)
			}
		}
	}
	return methods
}

// An extreme gives one field of a request an extreme value.
type extreme struct {
	name  string
	apply func(protoreflect.Message)
}

// longList is more entries than any request may have keys.
const longList = 70_000

// extremesOf lists the extremes of every field of a message, including the nested ones.
func extremesOf(t *testing.T, message protoreflect.MessageDescriptor) (all []extreme) {
	for i := range message.Fields().Len() {
		f := message.Fields().Get(i)
		add := func(name string, apply func(protoreflect.Message)) {
			all = append(all, extreme{string(f.Name()) + name, apply})
		}
		add(" unset", func(m protoreflect.Message) { m.Clear(f) })
		if f.IsList() {
			add(" repeated", func(m protoreflect.Message) {
				list := listOf(m, f)
				for short := proto.Size(m.Interface()) < 1<<10; short && list.Len() < longList; {
					list.Append(list.Get(0))
				}
			})
		}
		if f.Message() != nil {
			for _, inner := range extremesOf(t, f.Message()) {
				add("."+inner.name, func(m protoreflect.Message) {
					switch {
					case f.IsMap():
						entry := dynamicpb.NewMessage(f.Message())
						inner.apply(entry)
						m.Mutable(f).Map().Set(entry.Get(f.MapKey()).MapKey(), entry.Get(f.MapValue()))
					case f.IsList():
						inner.apply(listOf(m, f).Get(0).Message())
					default:
						inner.apply(m.Mutable(f).Message())
					}
				})
			}
			continue
		}
		for _, v := range extremeValues(t, f) {
			add(fmt.Sprintf("=%.24q", fmt.Sprint(v)), func(m protoreflect.Message) {
				if f.IsList() {
					listOf(m, f).Set(0, protoreflect.ValueOf(v))
				} else {
					m.Set(f, protoreflect.ValueOf(v))
				}
			})
		}
	}
	return all
}

// listOf returns a repeated field, with at least one entry.
func listOf(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.List {
	list := m.Mutable(f).List()
	if list.Len() == 0 {
		list.Append(list.NewElement())
	}
	return list
}

// notUTF8 stands for invalid text, which the encoder would refuse.
const notUTF8 = "<not UTF-8>"

var invalidText = bytes.Repeat([]byte{0xfe}, len(notUTF8))

func extremeValues(t *testing.T, f protoreflect.FieldDescriptor) []any {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return []any{true}
	case protoreflect.Uint32Kind:
		return []any{uint32(0), uint32(1), uint32(1 << 16), uint32(1 << 31), uint32(math.MaxUint32)}
	case protoreflect.Uint64Kind:
		return []any{uint64(0), uint64(1 << 32), uint64(math.MaxInt64), uint64(1 << 63), uint64(math.MaxUint64)}
	case protoreflect.Int64Kind:
		return []any{int64(-1), int64(math.MinInt64), int64(math.MaxInt64)}
	case protoreflect.StringKind: // None is a host's name, so a node that takes one for an address calls nobody.
		return []any{"\x00\n../%s群", notUTF8, "-9223372036854775809", strings.Repeat("x", 1025), strings.Repeat("y", 1<<20)}
	case protoreflect.BytesKind:
		return []any{[]byte{1}, make([]byte, 16), bytes.Repeat([]byte{0xff}, 16), bytes.Repeat([]byte{0xff}, 1<<16)}
	}
	t.Fatalf("%s: add extreme values of the type %v", f.FullName(), f.Kind())
	return nil
}

// callRPC makes a plain gRPC call, and reads the first reply. It returns the server's refusal, if any.
// An error means that the server did not answer.
func callRPC(ctx context.Context, h http.RoundTripper, addr string, method protoreflect.MethodDescriptor, q proto.Message) (refusal string, err error) {
	body, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 5), q)
	if err != nil {
		return "", err
	}
	body = bytes.ReplaceAll(body, []byte(notUTF8), invalidText)
	binary.BigEndian.PutUint32(body[1:], uint32(len(body)-5))
	url := fmt.Sprintf("http://%s/%s/%s", addr, method.Parent().FullName(), method.Name())
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	rep, err := h.RoundTrip(r)
	if err != nil {
		return "", err
	}
	defer rep.Body.Close()
	var head [5]byte
	if _, err := io.ReadFull(rep.Body, head[:]); errors.Is(err, io.EOF) {
		return "status: " + rep.Header.Get("Grpc-Message") + rep.Trailer.Get("Grpc-Message"), nil
	} else if err != nil {
		return "", err
	}
	encoded := make([]byte, binary.BigEndian.Uint32(head[1:]))
	if _, err := io.ReadFull(rep.Body, encoded); err != nil {
		return "", err
	}
	reply := dynamicpb.NewMessage(method.Output())
	if err := proto.Unmarshal(encoded, reply); err != nil {
		return "", err
	}
	for f := range reply.Range {
		if f.Name() == "refusal" || f.Name() == "failures" {
			return fmt.Sprintf("%.300v", reply), nil
		}
	}
	return "", nil
}
