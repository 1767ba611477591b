package issue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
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
	// least is the last number seen in memory, and the result is never lower. The stores can lag
	// behind it while the key is being evicted or handed over.
	least terms.Seq
}

func (r *Read) fail(f *status.Failure) { r.Value, r.Err = 0, f }

// readKeysMax is the maximum number of keys in one read from the stores.
const readKeysMax = 4096

// These constants bound the backoff between failed reads, for example while there is no leader.
const (
	readRetryMin = 5 * time.Millisecond
	readRetryMax = 100 * time.Millisecond
)

// Current returns each key's last issued number. It is linearizable and reserves no numbers.
//
// A key that is not in memory is read from the stores. That result is used only if this node still
// owns the key, still has its lease, and has not loaded the key in the meantime.
func (s *Issuer) Current(ctx context.Context, reads []Read, most time.Duration) {
	s.ReadCold(ctx, reads, s.ReadReady(reads), most)
}

// ReadReady answers the reads of keys that are in memory, and returns the indexes of the others.
func (s *Issuer) ReadReady(reads []Read) (cold []int) {
	defer s.cfg.Arena.Guard().Enter().Exit()
	alive, ranges, spaces := s.cfg.Store.Alive(), s.cfg.Table.Ranges(), s.cfg.Table.Spaces()
	for i := range reads {
		reads[i].least = 0
		if !alive && spaces.Exact(reads[i].Key) { // Exact spaces need no lease.
			cold = append(cold, i)
		} else if answered, _ := s.readHeld(&reads[i], alive, ranges); !answered {
			cold = append(cold, i)
		}
	}
	return cold
}

// readHeld answers the read if the key is in the arena. Its second result reports whether this node
// serves the key. The caller must hold the guard.
func (s *Issuer) readHeld(r *Read, alive bool, ranges *sections.Ranges) (answered, ours bool) {
	if !s.cfg.Table.Of(r.Key).Open() || !ranges.Has(r.Key) {
		return false, false
	}
	if !alive {
		r.fail(errLeaseExpired)
		return true, true
	}
	if cell, ok := s.cfg.Arena.Find(r.Key); ok {
		switch cur, bound, closed := cell.Load(); {
		case bound != 0 && closed:
			// The key is being returned to the stores. Another node may already have issued more
			// numbers, so this value is only a lower bound.
			r.least = max(r.least, cur)
		case bound != 0:
			r.Value, r.Presence = cur, terms.PresenceOf(true, cur)
			return true, true
		}
	}
	return false, true
}

// ReadCold answers the reads at the given indexes, waiting for the stores if necessary.
func (s *Issuer) ReadCold(ctx context.Context, reads []Read, cold []int, most time.Duration) {
	s.readCold(ctx, reads, cold, most, s.lookup)
}

// lookup reads the keys' last numbers from the stores and, if supported, whether each key exists.
// It also returns the indexes of the keys that the stores cannot answer. In an exact space, these
// include keys whose owner still has reserved numbers.
func (s *Issuer) lookup(ctx context.Context, keys []terms.Key, exact bool) (last []terms.Seq, presence []uint32, away []int, err error) {
	switch session, ok := s.cfg.Store.(*storelink.Session); {
	case ok && exact:
		return session.LookupExact(ctx, keys)
	case ok:
		return session.Lookup(ctx, keys)
	case exact:
		return nil, nil, nil, errors.New("this store link cannot read exact spaces")
	}
	last, away, err = s.cfg.Store.Read(ctx, keys)
	return last, nil, away, err
}

type readFunc = func(ctx context.Context, keys []terms.Key, exact bool) (last []terms.Seq, presence []uint32, away []int, err error)

func (s *Issuer) readCold(ctx context.Context, reads []Read, cold []int, most time.Duration, read readFunc) {
	if len(cold) == 0 {
		return
	}
	todo := pendings(cold, func(i int) terms.Key { return reads[i].Key })
	back := readRetryMin
	s.pollUntilDone(ctx, len(reads), most, todo, func(ctx context.Context, todo []pending) []pending {
		pause := back
		back = min(2*back, readRetryMax)
		var exact, owned, rest []pending
		for _, p := range todo {
			if s.cfg.Table.ServesExact(p.key) && s.cfg.Table.Closed() == nil {
				exact = append(exact, p)
			} else {
				owned = append(owned, p)
			}
		}
		away, err := readStore(ctx, reads, exact, true, read)
		for _, p := range exact {
			if err != nil {
				p.wait = sections.Wait{Until: time.Now().Add(pause), Late: s.ReadFailure(err)}
				rest = append(rest, p)
			} else if away[p.at] {
				owned = append(owned, p)
			}
		}
		return append(rest, s.readOwned(ctx, reads, owned, pause, read)...)
	}, func(at int, why *status.Failure) { reads[at].fail(why) })
}

// readOwned reads keys of ordinary spaces, which requires ownership. It returns the keys to retry.
func (s *Issuer) readOwned(ctx context.Context, reads []Read, todo []pending, pause time.Duration, read readFunc) (rest []pending) {
	var asked []pending
	for _, p := range todo {
		r := &reads[p.at]
		epoch, wait, fail := s.cfg.Table.Here(r.Key)
		switch r.epoch = epoch; {
		case fail != nil:
			r.fail(fail)
		case epoch == 0:
			p.wait = wait
			rest = append(rest, p)
		case !s.readIfHeld(r):
			asked = append(asked, p)
		}
	}
	away, err := readStore(ctx, reads, asked, false, read)
	again := time.Now().Add(pause)
	defer s.cfg.Arena.Guard().Enter().Exit()
	alive, ranges := s.cfg.Store.Alive(), s.cfg.Table.Ranges()
	for _, p := range asked {
		r := &reads[p.at]
		late := sections.ErrMoving
		if err == nil {
			answered, ours := s.readHeld(r, alive, ranges)
			if !answered && r.least > r.Value {
				r.Value, r.Presence = r.least, terms.PresenceOf(true, r.least)
			}
			if answered || ours && !away[p.at] && s.cfg.Table.Of(r.Key).Serving() == r.epoch {
				continue
			}
		} else if p.wait.Late != sections.ErrMoving {
			late = s.ReadFailure(err)
		}
		p.wait = sections.Wait{Until: again, Late: late}
		rest = append(rest, p)
	}
	return rest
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
func readStore(ctx context.Context, reads []Read, asked []pending, exact bool, read readFunc) (away map[int]bool, err error) {
	away = map[int]bool{}
	for part := range slices.Chunk(asked, readKeysMax) {
		keys := make([]terms.Key, len(part))
		for j, p := range part {
			keys[j] = p.key
		}
		last, presence, elsewhere, err := read(ctx, keys, exact)
		if err != nil {
			return nil, err
		}
		for j, p := range part {
			reads[p.at].Value, reads[p.at].Presence = last[j], terms.PresenceAt(presence, j)
		}
		for _, j := range elsewhere {
			away[part[j].at] = true
		}
	}
	return away, nil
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
