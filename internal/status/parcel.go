package status

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Parcel returns the message that announces a section's packed counters to its new owner.
func Parcel(sec terms.Section, parts []string) *seqpb.Parcel {
	p := &seqpb.Parcel{Section: uint32(sec), Parts: uint32(len(parts))}
	for _, part := range parts {
		p.PartBytes = max(p.PartBytes, uint32(len(part)))
	}
	return p
}
