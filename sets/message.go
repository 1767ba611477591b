package sets

import (
	"math"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Message converts the range to its protocol message.
func (r Range) Message() *seqpb.Range {
	return &seqpb.Range{Space: uint32(r.Space), Lo: uint64(r.Lo), Last: uint64(r.Last)}
}

// RangeOf converts and validates a range from a protocol message.
func RangeOf(pb *seqpb.Range) (Range, error) {
	if pb == nil || pb.Space == 0 || pb.Space > math.MaxUint16 {
		return Range{}, refuse("a range without a valid space")
	}
	r := Range{Space: terms.SpaceID(pb.Space), Lo: terms.Position(pb.Lo), Last: terms.Position(pb.Last)}
	if r.Lo > r.Last {
		return r, refuseEmpty(r)
	}
	return r, nil
}
