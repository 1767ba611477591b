package state_test

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

// generatedIDs returns enough IDs of a source to fill several chunks, which are dropped whole.
func generatedIDs(source *terms.IDSource) [][16]byte {
	ids := make([][16]byte, 4000)
	for i := range ids {
		ids[i] = source.Next()
	}
	return ids
}

func TestDroppedGeneratedIDIsRefusedInsteadOfGettingASecondNumber(t *testing.T) {
	const minute = 60_000
	for name, later := range map[string]Round{
		"evicted": {AgeMS: 2, GeneratedMax: 1024},
		"expired": {AgeMS: 21 * minute},
	} {
		t.Run(name, func(t *testing.T) {
			w := newExactOwner(t)
			w.apply(SetVersion{Version: MaxVersion})
			paused := terms.NewIDSource()
			sent, notYetSent := paused.Next(), paused.Next()
			w.allocAt(Round{AgeMS: 1}, sent)
			last := w.allocAt(Round{AgeMS: 1}, generatedIDs(terms.NewIDSource())...)

			if res := w.allocAt(later, sent); res != (OpResult{Refusal: RefusedEvicted}) {
				t.Errorf("the retry got %+v", res)
			}
			if res := w.allocAt(later, notYetSent); res != (OpResult{Floor: last.Bound, Bound: last.Bound + 1}) {
				t.Errorf("the client's next call got %+v, after %d", res, last.Bound)
			}
		})
	}
}

// Replicas of 0.5.0 apply the same log, so they must get the same results.
func TestNoEvictionIsMarkedAtClusterVersion5(t *testing.T) {
	w, ids := newExactOwner(t), generatedIDs(terms.NewIDSource())
	round := Round{AgeMS: 1, GeneratedMax: 1024}
	w.allocAt(round, ids...)
	if res := w.allocAt(round, ids[0]); res.Refusal != OK || res.Replayed || len(w.Evicted.Marks()) > 0 {
		t.Errorf("got %+v, with the marks %v", res, w.Evicted.Marks())
	}
}

func TestRoundProposedBeforeTheVersionRoseKeepsItsGeneratedIDs(t *testing.T) {
	const minute = 60_000
	w := newOneOwner(t)
	w.setExact(true)
	for i := range int64(30) {
		w.allocAt(Round{NowMS: i * minute}, [16]byte{1})
	}
	w.apply(SetVersion{Version: MaxVersion})
	ids := generatedIDs(terms.NewIDSource())
	w.allocAt(Round{NowMS: 30 * minute}, ids...)
	if res := w.allocAt(Round{NowMS: 30 * minute, AgeMS: w.Requests.AgeMS}, ids[0]); !res.Replayed {
		t.Errorf("the retry got %+v", res)
	}
}

func TestSaltedIDsOfARunGetTheirOwnNumbersAndShareOneMark(t *testing.T) {
	// Replicas of 0.6.0 apply the same log at version 6, and mark none.
	for version, marks := range map[uint32]int{6: 0, MaxVersion: 1} {
		w := newExactOwner(t)
		w.apply(SetVersion{Version: version})
		var ids [][16]byte
		for i := range uint16(4000) {
			own, uuid4 := [16]byte{1, 9: byte(i), 10: byte(i >> 8)}, terms.SaltedID(uint32(i), 0, 0)
			uuid4[6], uuid4[8] = 0x40, 0x80
			ids = append(ids, terms.SaltedID(7, uint64(i)<<16, i/2), own, uuid4) // two copies of a process
		}
		round := Round{AgeMS: 1, GeneratedMax: 1024, RequestsMax: 1024}
		if last := w.allocAt(round, ids...); int(last.Bound) != len(ids) || len(w.Evicted.Marks()) != marks {
			t.Errorf("version %d: %d numbers, and %d marks", version, last.Bound, len(w.Evicted.Marks()))
		}
		if res := w.allocAt(round, ids[3]); (res.Refusal == RefusedEvicted) != (marks > 0) {
			t.Errorf("version %d: the retry got %+v", version, res)
		}
	}
}
