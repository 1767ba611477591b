package moves

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// releaseWait limits one long poll that waits for the AllocSvrs to stop serving the keys being
	// migrated.
	releaseWait   = time.Second
	exportTimeout = 5 * time.Second
)

type chunkCopy struct {
	part    sets.Part
	r       sets.Range
	records []state.KeyedRecord
	// unused says where a new key's counter starts in the source Set, and exempt lists all its exempt spaces.
	unused   sets.UnusedStart
	exempt   []terms.SpaceID
	imported bool
	// requestsFrom is the position at which copying the source Set's recent request IDs resumes.
	requestsFrom uint64
	// The key count and checksum of the records, computed after writes to them have stopped.
	keys     uint64
	checksum uint64
}

// errDiffers ends the error for a frozen range in which the source and the target have different records.
var errDiffers = errors.New("nothing was moved; verify both sets' stores")

// copySlice reads the next chunk to migrate: about the given number of records from the start of a
// key range. If it stops among keys with the same hash, the final sync copies the rest of them.
func (v *mover) copySlice(left sets.Range, most int) (*chunkCopy, error) {
	s := &chunkCopy{r: left}
	q := &seqpb.ExportRequest{Range: left.Message(), Limit: uint32(min(most, exportMax))}
	for rep, err := range v.svc.pages(v.ctx, v.from, q) {
		if err != nil {
			return nil, err
		}
		records, err := codec.DecodeRecords(rep.Records)
		if err != nil {
			return nil, err
		}
		if codec.Digest(records) != rep.Checksum || len(records) != int(rep.Count) {
			return nil, fmt.Errorf("a page of range %s from set %q was damaged on its way", left, v.from)
		}
		s.records, s.unused, s.exempt = append(s.records, records...), sets.UnusedStartOf(left.Space, rep.Untouched, rep.ExemptSpaces), nil
		for _, space := range rep.ExemptSpaces {
			s.exempt = append(s.exempt, terms.SpaceID(space))
		}
		if !rep.Done && len(s.records) >= most {
			last, err := status.Key(rep.Last)
			s.r.Last = last.Position()
			return s, err
		}
		q.Limit = uint32(min(most-len(s.records), exportMax))
	}
	return s, nil
}

const noRecordLimit = math.MaxInt

func (v *mover) copyOf(m *sets.Move) (*chunkCopy, error) {
	if s := v.cur; s != nil && s.r == m.PartRange && s.part == m.Part {
		return s, nil
	}
	// The chunk is not in memory, for example after a leader change, so fetch it from the source
	// Set.
	s, err := v.copySlice(m.PartRange, noRecordLimit)
	if err != nil {
		return nil, err
	}
	s.part, v.cur = m.Part, s
	return s, nil
}

// importAll sends records to the target Set. When it opens a new migration chunk, it sends a
// command even if there are no records, so that the target learns of the chunk.
func (v *mover) importAll(throttle *admission.Throttle, s *chunkCopy, records []state.KeyedRecord, open bool) error {
	send := func(chunk []state.KeyedRecord) error {
		return v.command(v.to, state.Import{
			Move: v.id, Part: s.part, Range: s.r, From: v.from, Records: chunk,
			Untouched: s.unused.Untouched, Exempt: s.exempt,
		})
	}
	if open && len(records) == 0 {
		return send(nil)
	}
	return sendChunks(v.ctx, throttle, records, send)
}

// sendChunks sends records in commands that fit the size limits, as fast as the throttle allows.
func sendChunks(ctx context.Context, throttle *admission.Throttle, records []state.KeyedRecord, send func([]state.KeyedRecord) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var sending sync.WaitGroup
	for len(records) > 0 && ctx.Err() == nil {
		piece, err := throttle.Enter(ctx, min(len(records), state.ImportMax))
		if err != nil {
			break
		}
		n, bytes := 0, 0
		for n < piece.Keys && bytes < exportBytesMax {
			bytes += exportBytes(&records[n])
			n++
		}
		chunk := records[:n]
		records = records[n:]
		sending.Go(func() {
			defer piece.Done()
			if err := send(chunk); err != nil {
				fail(err)
			}
		})
	}
	sending.Wait()
	return context.Cause(ctx)
}

func (v *mover) awaitReleased(s *chunkCopy) error {
	q := &seqpb.PartStateRequest{ClusterId: v.svc.clusterID(), Set: v.from, Move: uint64(v.id), WaitMs: uint32(releaseWait.Milliseconds())}
	for {
		rep, err := askSet(v.ctx, v.svc, v.from, releaseWait+setCallTimeout, Conn.PartState, q)
		if err != nil {
			return err
		}
		switch {
		case sets.Part(rep.Part) != s.part:
			return &refusedError{v.from, "a part", state.RefusedOldPart, ""}
		case rep.Phase == state.OutThawed.String():
			return &refusedError{v.from, "to stay frozen", state.RefusedThawed, "its sessions did not vacate the range in time"}
		case rep.Waiting == 0:
			return nil
		}
	}
}

// syncAndCompare sends the target Set the records that changed after the initial copy, and verifies
// that both Sets then match. The AllocSvrs must already have stopped serving these keys.
func (v *mover) syncAndCompare(s *chunkCopy) error {
	now, err := v.copySlice(s.r, noRecordLimit)
	if err != nil {
		return err
	}
	advanced := now.unused.Untouched > s.unused.Untouched // An exemption begins or ends only together with that.
	s.unused, s.exempt = now.unused, now.exempt
	// Without records, the comparison could not tell that the target has lost the chunk with its data.
	announce := advanced || len(now.records) == 0
	// Callers wait for the frozen keys, so these records take a throttle that never shrinks.
	if err := v.importAll(&admission.Throttle{}, s, changedRecords(s.records, now.records), announce); err != nil {
		return err
	}
	if err := v.copyRequests(s); err != nil {
		return err
	}
	var keys, checksum uint64
	var begins terms.Seq
	for rep, err := range v.svc.pages(v.ctx, v.to, &seqpb.ExportRequest{Range: s.r.Message(), Limit: exportMax, Digests: true}) {
		if err != nil {
			return err
		}
		keys += uint64(rep.Count)
		checksum += rep.Checksum // the digest of the range is the sum of its pages' digests
		begins = sets.UnusedStartOf(s.r.Space, rep.Untouched, rep.ExemptSpaces).Value()
	}
	if inSource := now.unused.Value(); begins < inSource {
		return fmt.Errorf("range %s: unused keys would start above %d in the target, but start above %d in the source: nothing was moved", s.r, begins, inSource)
	}
	s.keys, s.checksum = uint64(len(now.records)), codec.Digest(now.records)
	if keys != s.keys || checksum != s.checksum {
		return fmt.Errorf("range %s: the source has %d keys with checksum %016x, the target %d with %016x: %w", s.r, s.keys, s.checksum, keys, checksum, errDiffers)
	}
	return nil
}

// changedRecords returns the records that were added or changed between two reads. Both slices must
// be sorted by key.
func changedRecords(before, now []state.KeyedRecord) []state.KeyedRecord {
	var out []state.KeyedRecord
	i := 0
	for _, kr := range now {
		for i < len(before) && before[i].Key.Compare(kr.Key) < 0 {
			i++
		}
		if i < len(before) && before[i].Key == kr.Key && sameRecord(&before[i], &kr) {
			continue
		}
		out = append(out, kr)
	}
	return out
}

func sameRecord(a, b *state.KeyedRecord) bool {
	return a.Floor == b.Floor && a.Bound == b.Bound && a.Epoch == b.Epoch && slices.Equal(a.Gaps, b.Gaps)
}
