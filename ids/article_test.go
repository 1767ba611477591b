package ids

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// article is the reference implementation for TimeSlots: a line-by-line port of
// MessageIdGenerator.nextIdBySecond from "Message numbers from timestamps".
type article struct {
	slots [24 * 60 * 60]atomic.Int64
}

const maxOffset = 1000000 / 200

func (a *article) next(currentMills, nodeID int64) int64 {
	mills := currentMills + 8*60*60*1000
	sec := mills / 1000
	dayIndex, secondOfDay := sec/86400, sec%86400
	targetSec, retryCount := secondOfDay, 0
	var packed, updated, storedDay, overflowSec, allocOffset int64
	for {
		offset := &a.slots[targetSec]
		packed = offset.Load()
		storedDay = packed >> 40 & 0xFFFFFF
		overflowSec = packed >> 20 & 0xFFFFF
		allocOffset = packed & 0xFFFFF
		if storedDay > dayIndex {
			return sec*10000000 + nodeID*1000000 + 621355968000000000
		}
		if storedDay < dayIndex {
			storedDay = dayIndex
			overflowSec, allocOffset = 0, 0
			updated = storedDay<<40 + 1
		} else if overflowSec == 0 {
			if allocOffset >= maxOffset {
				overflowSec = targetSec + 1
				updated = packed | overflowSec<<20
			} else {
				updated = packed + 1
			}
		} else {
			updated = 0
		}
		if updated > 0 && !offset.CompareAndSwap(packed, updated) {
			continue
		}
		if overflowSec > 0 {
			if targetSec = overflowSec; targetSec < int64(len(a.slots)) {
				if retryCount++; retryCount <= 16 {
					continue
				}
			}
		}
		break
	}
	secOffset := targetSec - secondOfDay
	if retryCount > 2 && secOffset > 1 {
		packed = a.slots[secondOfDay].Load()
		if overflowSec = packed >> 20 & 0xFFFFF; overflowSec < targetSec {
			a.slots[secondOfDay].CompareAndSwap(packed, dayIndex<<40|targetSec<<20|maxOffset)
		}
	}
	return (sec+secOffset)*10000000 + nodeID*1000000 + 200*allocOffset + 621355968000000000
}

// TimeSlots must generate the same IDs as the reference algorithm, given a single process and
// inputs that the algorithm handles correctly.
func TestTimeSlotsMatchReferenceAlgorithm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(48 * time.Hour)
		g, a := slots(t, newCluster(), 3), &article{}
		noon := time.Date(2000, 1, 3, 12, 0, 0, 0, beijing)
		r := testenv.Rand(1, 2)
		for i := range 300_000 {
			message := noon.Add(time.Duration(r.Int64N(int64(time.Hour))))
			if i%2 == 0 { // crowd half of the messages into 20 seconds, so that those seconds run out of IDs
				message = noon.Add(time.Duration(r.IntN(20)) * time.Minute)
			}
			if got, want := must[int64](t)(g.Next(t.Context(), message)), a.next(message.UnixMilli(), 3); got != want {
				t.Fatalf("message %d, of %s: %d, and the article's is %d", i, message, got, want)
			}
		}
	})
}

// The published algorithm that TimeSlots is based on returns duplicate or wrong IDs in these cases.
// See section 5 of "Message numbers from timestamps".
func TestTimeSlotIDsStayUniqueWhereOriginalAlgorithmFails(t *testing.T) {
	now := time.Date(2000, 1, 3, 12, 0, 0, 0, beijing)
	for _, c := range []struct {
		name     string
		messages func(i int) time.Time
	}{
		{"messages of another day", func(i int) time.Time { return now.AddDate(0, 0, -(i % 2)) }},
		{"the day's last second", func(int) time.Time { return time.Date(2000, 1, 2, 23, 59, 59, 0, beijing) }},
		{"more than 16 full seconds", func(i int) time.Time { return now.Add(time.Duration(max(0, 18-i/5000)) * time.Second) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(now))
				const messages = 100_000
				g, a := slots(t, newCluster(), 3), &article{}
				ours, theirs, wrong := newSeen(), map[int64]bool{}, 0
				for i := range messages {
					message := c.messages(i)
					id := must[int64](t)(g.Next(t.Context(), message))
					ours.add(t, id/slotStep)
					if p := must[TimeSlotParts](t)(ParseTimeSlot(id)); p.Node != 3 {
						t.Errorf("%d is of node %d", id, p.Node)
					}
					id = a.next(message.UnixMilli(), 3)
					if p, err := ParseTimeSlot(id); theirs[id] || err != nil || p.Node != 3 {
						wrong++
					}
					theirs[id] = true
				}
				if wrong == 0 {
					t.Error("the article's algorithm did not err: this case shows nothing")
				}
				t.Logf("of %d ids the article's algorithm repeats or misplaces %d", messages, wrong)
			})
		})
	}
}

// Redis stores sorted-set scores as doubles, so adjacent IDs must remain distinct as float64.
func TestTimeSlotIDsStayDistinctWhenConvertedToFloat64(t *testing.T) {
	for _, year := range []int{1970, 2026, 2100, 2500} {
		second := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).Unix() + slotZone
		last := float64(timeSlotID(second-1, nodes-1, slotsPerSecond-1))
		for node := range int64(nodes) {
			for n := range int64(slotsPerSecond) {
				score := float64(timeSlotID(second, node, n))
				if score <= last {
					t.Fatalf("in %d n %d of node %d has the score of the id before it", year, n, node)
				}
				last = score
			}
		}
	}
}
