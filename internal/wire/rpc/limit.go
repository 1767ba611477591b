package rpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync/atomic"

	"github.com/bytedance/gopkg/lang/mcache"
	"github.com/cloudwego/kitex/pkg/remote"
	"github.com/cloudwego/kitex/pkg/remote/codec/protobuf/encoding"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"
	"github.com/cloudwego/kitex/pkg/rpcinfo"
	"github.com/cloudwego/kitex/pkg/streaming"
)

// These constants limit the memory that a peer can make this process use. Kitex's gRPC codec trusts
// a message's length prefix (up to 4 GB) and decompresses gzip without limit, so this file
// implements receiving itself.
const (
	// DefaultMaxMessageBytes bounds one message, also after decompression.
	DefaultMaxMessageBytes = 4 << 20
	// receivingMessagesMax limits the total memory for messages being received, as a multiple of the
	// maximum message size.
	receivingMessagesMax = 64
	// Messages of up to smallMessageBytes do not count toward the shared memory limit.
	smallMessageBytes   = 64 << 10
	maxStreamsPerConn   = 1024
	streamWindowBytes   = 128 << 10
	connWindowBytes     = 1 << 20
	maxHeaderBytes      = 16 << 10
	grpcMessageHeadSize = 5
)

// writeBatchBytes is how much output a gRPC connection collects before it writes. Kitex takes a buffer
// of twice that size for even the smallest reply, and yields while holding it, so in a burst every
// connection has one. With Kitex's default, 10,000 connections would hold 640 MB.
const writeBatchBytes = 4 << 10

// limits is shared by all connections of a server.
type limits struct {
	maxMessage int
	receiving  atomic.Int64
}

func (l *limits) reserve(n int) bool {
	if n <= smallMessageBytes {
		return true
	}
	if l.receiving.Add(int64(n)) > int64(receivingMessagesMax)*int64(l.maxMessage) {
		l.receiving.Add(-int64(n))
		return false
	}
	return true
}

func (l *limits) release(n int) {
	if n > smallMessageBytes {
		l.receiving.Add(-int64(n))
	}
}

func (l *limits) tooLarge(n uint64) error {
	return status.Errorf(codes.ResourceExhausted, "message of %d bytes: at most %d are accepted", n, l.maxMessage)
}

type limitedStream struct {
	streaming.Stream
	conn   nphttp2.GRPCConn
	ri     rpcinfo.RPCInfo
	limits *limits
	// once is true if the client may send only one message.
	once bool
}

type protoMessage interface {
	Unmarshal(b []byte) error
}

func (s *limitedStream) RecvMsg(m any) error {
	msg, ok := m.(protoMessage)
	if !ok {
		return status.Errorf(codes.Internal, "cannot receive into a %T", m)
	}
	var head [grpcMessageHeadSize]byte
	if _, err := s.conn.Read(head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if uint64(size) > uint64(s.limits.maxMessage) {
		return s.limits.tooLarge(uint64(size))
	}
	n := int(size)
	if !s.limits.reserve(n) {
		return status.Err(codes.ResourceExhausted, "too many large messages at once: try again")
	}
	defer s.limits.release(n)
	buf := mcache.Malloc(n)
	defer mcache.Free(buf)
	if n > 0 {
		if _, err := s.conn.Read(buf); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	if s.once {
		// Reject further data, which would stay buffered for as long as the call lasts.
		if _, err := s.conn.Read(head[1:2]); err == nil {
			return status.Err(codes.InvalidArgument, "more than one message: this call takes one")
		} else if !errors.Is(err, io.EOF) {
			return err
		}
	}
	body := buf
	switch head[0] {
	case 0:
	case 1:
		var err error
		if body, err = s.unpack(buf); err != nil {
			return err
		}
	default:
		return status.Errorf(codes.Internal, "message with compression flag %d: want 0 or 1", head[0])
	}
	// buf can be freed afterwards, because the generated Unmarshal copies its input; see
	// TestGeneratedMessagesDoNotAliasTheBuffer.
	if err := msg.Unmarshal(body); err != nil {
		return status.Errorf(codes.InvalidArgument, "malformed message: %v", err)
	}
	return nil
}

func (s *limitedStream) unpack(packed []byte) ([]byte, error) {
	c, err := encoding.FindCompressor(remote.GetRecvCompressor(s.ri))
	if err != nil || c == nil {
		return nil, status.Errorf(codes.Unimplemented, "message compressed with %q: only gzip is known", remote.GetRecvCompressor(s.ri))
	}
	r, err := c.Decompress(bytes.NewReader(packed))
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "malformed compressed message: %v", err)
	}
	var out bytes.Buffer
	n, err := io.Copy(&out, io.LimitReader(r, int64(s.limits.maxMessage)+1))
	switch {
	case err != nil:
		return nil, status.Errorf(codes.InvalidArgument, "malformed compressed message: %v", err)
	case n > int64(s.limits.maxMessage):
		return nil, status.Errorf(codes.ResourceExhausted, "message unpacks to more than the %d bytes that are accepted", s.limits.maxMessage)
	}
	return out.Bytes(), nil
}
