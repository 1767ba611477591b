package issue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Read is a request for one key's last issued number, together with its result.
type Read struct {
	Key   terms.Key
	Value terms.Seq
	Err   error
	// Presence.Exists(Value) reports whether the key exists, which Value alone does not show.
	Presence terms.Presence

	epoch terms.Epoch // the section's epoch before the store read, compared again after it
	// seenInMemory is the key's last number in the arena, and the result is never lower. The stores can lag
	// behind it while the key is being evicted or handed over.
	seenInMemory terms.Seq
}

func (r *Read) fail(f *status.Failure) { r.Value, r.Err = 0, f }

// readKeysMax is the maximum number of keys in one read from the stores.
const readKeysMax = 4096

// These constants bound the backoff between failed reads, for example while there is no leader.
const (
	readRetryMin = 5 * time.Millisecond
	readRetryMax = 100 * time.Millisecond
)

// ReadReady answers the reads of keys that are in memory, and returns the indexes of the others, which need
// ReadCold. A read is linearizable, and reserves no numbers.
func (s *Issuer) ReadReady(reads []Read) (cold []int) {
	defer s.cfg.Arena.Guard().Enter().Exit()
	alive, ranges, spaces := s.cfg.Store.Alive(), s.cfg.Table.Ranges(), s.cfg.Table.Spaces()
	for i := range reads {
		reads[i].seenInMemory = 0
		if dropped := spaces.Dropped(reads[i].Key); dropped != nil {
			reads[i].fail(dropped)
			continue
		}
		if !alive && spaces.Exact(reads[i].Key) { // Exact spaces need no lease.
			cold = append(cold, i)
			continue
		}
		answered, _ := s.readHeld(&reads[i], alive, ranges)
		if !answered {
			cold = append(cold, i)
		}
	}
	return cold
}

// readHeld answers the read if the key is in the arena. Its second result reports whether this node
// serves the key. The caller must hold the guard.
func (s *Issuer) readHeld(r *Read, alive bool, ranges *sections.Ranges) (answered, served bool) {
	if !s.cfg.Table.Of(r.Key).Open() || !ranges.Has(r.Key) {
		return false, false
	}
	if !alive {
		r.fail(errLeaseExpired)
		return true, true
	}
	if cell, ok := s.cfg.Arena.Find(r.Key); ok {
		cur, bound, closed := cell.Load()
		if bound == 0 && !closed {
			_, cur, bound = cell.Gap()
		}
		switch {
		case bound != 0 && closed:
			// The key is being returned to the stores. Another node may already have issued more
			// numbers, so this value is only a lower bound.
			r.seenInMemory = max(r.seenInMemory, cur)
		case bound != 0:
			r.Value, r.Presence = cur, terms.PresenceOf(true, cur)
			return true, true
		}
	}
	return false, true
}

// ReadCold answers the reads at the given indexes, waiting for the stores if necessary. Their result is used only
// if this node still owns the key, still has its lease, and has not loaded the key in the meantime.
func (s *Issuer) ReadCold(ctx context.Context, reads []Read, cold []int, timeout time.Duration) {
	s.readCold(ctx, reads, cold, timeout, s.cfg.Store.Lookup)
}

type readFunc = func(context.Context, storelink.ReadKind, []terms.Key) ([]storelink.ReadResult, error)

func (s *Issuer) readCold(ctx context.Context, reads []Read, cold []int, timeout time.Duration, read readFunc) {
	if len(cold) == 0 {
		return
	}
	admitted := s.enterRead(len(reads))
	if !admitted {
		for _, i := range cold {
			reads[i].fail(status.ErrTooManyWaiting)
		}
		return
	}
	defer s.leave(len(reads))
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	j := &readJob{ctx: ctx, reads: reads, read: read}
	j.begin(s, j, newItems(cold, func(i int) terms.Key { return reads[i].Key }), timeout)
	j.run(j.ctx)
}

// readJob is a request of reads.
type readJob struct {
	request
	// ctx ends at the request's deadline, and limits the calls of read.
	ctx   context.Context
	reads []Read
	read  readFunc
	// polls counts the polls so far. It sets the pause for the keys that the next one fails to read.
	polls int
}

// poll implements job. It blocks while it reads from the stores.
func (j *readJob) poll(time.Time) {
	t := j.s.cfg.Table
	pause := backoff.Policy{First: readRetryMin, Longest: readRetryMax}.Delay(j.polls)
	j.polls++
	exact := j.todo[:0]
	var owned, waiting []item
	for _, it := range j.todo {
		if dropped := t.Spaces().Dropped(it.key); dropped != nil {
			j.fail(it.at, dropped)
		} else if t.ServesExact(it.key) && t.Closed() == nil {
			exact = append(exact, it)
		} else {
			owned = append(owned, it)
		}
	}
	unanswered, err := j.readStore(exact, true)
	for _, it := range exact {
		if err != nil {
			it.wait = pauseFor(pause, j.s.ReadFailure(err))
			waiting = append(waiting, it)
		} else if unanswered[it.at] {
			owned = append(owned, it)
		}
	}
	j.todo = append(waiting, j.readOwned(owned, pause)...)
	j.failLateHandOvers(time.Now())
}

// fail implements job.
func (j *readJob) fail(at int, why *status.Failure) { j.reads[at].fail(why) }

// expire implements job.
func (j *readJob) expire(why error, _ bool) { j.timeOut(why) }

// readOwned reads keys of ordinary spaces, which requires ownership. It returns the keys to retry.
//
// The stores' value is the last number only if nobody issued from memory meanwhile. It is therefore
// used only if this node owned the key in one epoch before and after the read, and has not loaded it.
func (j *readJob) readOwned(todo []item, pause time.Duration) (waiting []item) {
	s := j.s
	asked := todo[:0]
	for _, it := range todo {
		r := &j.reads[it.at]
		epoch, obstacle, fail := s.cfg.Table.Here(r.Key)
		r.epoch = epoch
		switch {
		case fail != nil:
			r.fail(fail)
		case epoch == 0:
			it.wait = waitFor(obstacle)
			waiting = append(waiting, it)
		default:
			answered := s.readIfHeld(r)
			if !answered {
				asked = append(asked, it)
			}
		}
	}
	unanswered, err := j.readStore(asked, false)
	retryAt := time.Now().Add(pause)
	defer s.cfg.Arena.Guard().Enter().Exit()
	alive, ranges := s.cfg.Store.Alive(), s.cfg.Table.Ranges()
	for _, it := range asked {
		r := &j.reads[it.at]
		onTimeout := sections.ErrMoving
		if err == nil {
			answered, served := s.readHeld(r, alive, ranges)
			if answered {
				continue
			}
			if r.seenInMemory > r.Value {
				r.Value, r.Presence = r.seenInMemory, terms.PresenceOf(true, r.seenInMemory)
			}
			if served && !unanswered[it.at] && s.cfg.Table.Of(r.Key).Serving() == r.epoch {
				continue
			}
		} else if it.onTimeout != sections.ErrMoving {
			onTimeout = s.ReadFailure(err)
		}
		it.wait = wait{state: paused, until: retryAt, onTimeout: onTimeout}
		waiting = append(waiting, it)
	}
	return waiting
}

// readIfHeld answers the read if the key is in memory, in which case the stores' value is stale.
// Call it before reading from the stores, because the key may be evicted during that read.
func (s *Issuer) readIfHeld(r *Read) (answered bool) {
	defer s.cfg.Arena.Guard().Enter().Exit()
	answered, _ = s.readHeld(r, s.cfg.Store.Alive(), s.cfg.Table.Ranges())
	return answered
}

// readStore reads the keys from the stores, and returns the request indexes of those that the
// stores cannot answer now.
func (j *readJob) readStore(asked []item, exact bool) (unanswered map[int]bool, err error) {
	for part := range slices.Chunk(asked, readKeysMax) {
		keys := make([]terms.Key, len(part))
		for i, it := range part {
			keys[i] = it.key
		}
		results, err := j.read(j.ctx, storelink.ReadKind{AnyNode: exact}, keys)
		if err != nil {
			return nil, err
		}
		for i, it := range part {
			r := &j.reads[it.at]
			r.Value, r.Presence = results[i].Value, results[i].Presence
			if results[i].Elsewhere {
				unanswered = with(unanswered, it.at)
			}
		}
	}
	return unanswered, nil
}

// ReadFailure converts the error of a failed store read to a Failure.
func (s *Issuer) ReadFailure(err error) *status.Failure {
	switch {
	case s.stopping():
		return sections.ErrStopping
	case errors.Is(err, storelink.ErrNoLeader):
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "%v", err)
	}
	return status.Refusef(seqpb.Code_CODE_BUSY, "the store group did not answer in time: %v", err)
}
