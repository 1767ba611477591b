package ids

import (
	"fmt"
	"time"
)

// A time-slot ID is computed as follows (from the article
// 根据时间戳生成消息号算法设计):
//
//	second × 10 000 000 + node × 1 000 000 + n × 200 + 621355968000000000
//
// second is Unix time plus 8 hours, and n counts a node's IDs within that second (0 to 4999). The
// step of 200 keeps IDs distinct when Redis stores them as floating-point scores.
const (
	slotOffset       = 621355968000000000
	slotSecond       = 10_000_000
	slotNode         = 1_000_000
	slotStep         = 200
	slotsPerSecond   = slotNode / slotStep
	nodes            = slotSecond / slotNode
	slotZone         = 8 * 60 * 60
	secondsPerDay    = 24 * 60 * 60
	secondsPerMinute = 60
)

func timeSlotID(second, node, n int64) int64 {
	return second*slotSecond + node*slotNode + n*slotStep + slotOffset
}

// TimeSlotParts holds the fields of a time-slot ID.
type TimeSlotParts struct {
	// Time is the ID's timestamp, in whole seconds. It is later than the message's time if no ID
	// was left for that second.
	Time time.Time
	Node int
	// N is the ID's sequence number within its second and node, from 0 to 4999.
	N int
}

// ParseTimeSlot splits an ID from TimeSlots into its fields.
func ParseTimeSlot(id int64) (TimeSlotParts, error) {
	rest := id - slotOffset
	if rest < 0 || rest%slotNode%slotStep != 0 {
		return TimeSlotParts{}, fmt.Errorf("%d is an %w time-slot id: want %d and a multiple of %d", id, ErrInvalid, int64(slotOffset), slotStep)
	}
	return TimeSlotParts{
		Time: time.Unix(rest/slotSecond-slotZone, 0).UTC(),
		Node: int(rest % slotSecond / slotNode),
		N:    int(rest % slotNode / slotStep),
	}, nil
}
