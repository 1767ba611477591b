package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"
	"github.com/cloudwego/kitex/pkg/streaming"

	"github.com/seqsvr/seqsvr/proto/gen/descriptors"
)

// reflection implements gRPC server reflection, so that tools such as grpcurl can list and call the
// services without the .proto files. Its messages are small, and identical in v1 and v1alpha, so
// this file encodes them by hand.
type reflection struct {
	services []string
}

// reflectionMethod is the reflection service's only method, in both v1 and v1alpha. No other
// service has a method of that name.
const reflectionMethod = "ServerReflectionInfo"

func newReflection(svc Services) *reflection {
	r := &reflection{}
	for _, s := range svc.table() {
		if s.handler != nil {
			r.services = append(r.services, s.name())
		}
	}
	return r
}

// rawMessage is an encoded protobuf message. Kitex's codec calls its methods.
type rawMessage []byte

func (m *rawMessage) Marshal(out []byte) ([]byte, error) { return append(out, *m...), nil }

func (m *rawMessage) Unmarshal(in []byte) error {
	*m = append((*m)[:0], in...)
	return nil
}

// reflectionRequestMax limits the size of a request, which holds little more than a name.
const reflectionRequestMax = 4096

// serve reads requests in a separate goroutine, so that an idle stream cannot block shutdown.
func (r *reflection) serve(ctx context.Context, stopping context.Context, stream streaming.Stream) error {
	got := make(chan error)
	var req rawMessage
	for {
		go func() {
			err := stream.RecvMsg(&req)
			select {
			case got <- err:
			case <-ctx.Done():
			case <-stopping.Done():
			}
		}()
		select {
		case err := <-got:
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		case <-stopping.Done():
			return encodeStatus(ErrStopping).Err()
		}
		reply, err := r.handle(req)
		if err != nil {
			return status.Errorf(codes.InvalidArgument, "reflection request: %v", err)
		}
		out := rawMessage(reply)
		if err := stream.SendMsg(&out); err != nil {
			return err
		}
	}
}

// These are protobuf field numbers. Names that start with "ask" belong to ServerReflectionRequest,
// and names that start with "tell" to ServerReflectionResponse.
const (
	askFileByName   = 3
	askFileOfSymbol = 4
	askExtension    = 5
	askExtensions   = 6
	askServices     = 7

	tellRequest  = 2
	tellFiles    = 4
	tellServices = 6
	tellError    = 7
)

func (r *reflection) handle(req []byte) ([]byte, error) {
	// As in any oneof, the last field that is set wins.
	field, value := uint64(0), []byte(nil)
	for rest := req; len(rest) > 0; {
		no, v, after, err := nextField(rest)
		if err != nil {
			return nil, err
		}
		if rest = after; no >= askFileByName && no <= askServices {
			field, value = no, v
		}
	}
	out := appendField(nil, tellRequest, req)
	switch field {
	case askServices:
		var list []byte
		for _, s := range r.services {
			list = appendField(list, 1, appendField(nil, 1, []byte(s)))
		}
		return appendField(out, tellServices, list), nil
	case askFileByName, askFileOfSymbol:
		for i := range descriptors.Files {
			f := &descriptors.Files[i]
			if field == askFileByName && f.Name == string(value) || field == askFileOfSymbol && slices.Contains(f.Symbols, string(value)) {
				return appendField(out, tellFiles, filesFrom(f, nil, map[string]bool{})), nil
			}
		}
		return appendField(out, tellError, notFound("%q is not defined here", value)), nil
	case askExtension, askExtensions:
		return appendField(out, tellError, notFound("there are no extensions")), nil
	}
	return nil, errors.New("unknown request type")
}

func filesFrom(f *descriptors.File, out []byte, done map[string]bool) []byte {
	done[f.Name] = true
	out = appendField(out, 1, []byte(f.Proto))
	for i := range descriptors.Files {
		if g := &descriptors.Files[i]; !done[g.Name] && slices.Contains(f.Imports, g.Name) {
			out = filesFrom(g, out, done)
		}
	}
	return out
}

func notFound(format string, args ...any) []byte {
	out := binary.AppendUvarint([]byte{1 << 3}, uint64(codes.NotFound))
	return appendField(out, 2, fmt.Appendf(nil, format, args...))
}

func appendField(out []byte, no uint64, value []byte) []byte {
	out = binary.AppendUvarint(out, no<<3|2)
	out = binary.AppendUvarint(out, uint64(len(value)))
	return append(out, value...)
}

var errField = errors.New("malformed message")

// nextField parses the next field of a message. For a varint field, value is nil.
func nextField(b []byte) (no uint64, value, rest []byte, err error) {
	tag, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, nil, errField
	}
	b = b[n:]
	v, n := binary.Uvarint(b)
	switch kind := tag & 7; {
	case kind == 0 && n > 0:
		return tag >> 3, nil, b[n:], nil
	case kind == 2 && n > 0 && v <= uint64(len(b)-n):
		end := n + int(v)
		return tag >> 3, b[n:end], b[end:], nil
	}
	return 0, nil, nil, errField
}
