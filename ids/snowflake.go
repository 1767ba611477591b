package ids

import (
	"context"
	"fmt"
	"time"
)

// Layout defines how a 63-bit ID is divided into a timestamp, a worker number and a sequence
// number, from the highest bits to the lowest.
type Layout struct {
	// Epoch is the time of timestamp 0.
	Epoch time.Time
	// Unit is the length of one timestamp tick. It must be between 1 ms and 1 s, and divide a
	// second evenly.
	Unit time.Duration
	// TimeBits, WorkerBits and SequenceBits must total at most 63.
	TimeBits, WorkerBits, SequenceBits uint8
}

// Twitter is the layout of Twitter's Snowflake, with 41, 10 and 12 bits. It lasts until 2080, and
// allows each worker 4096 IDs per millisecond.
var Twitter = Layout{
	Epoch: time.UnixMilli(1288834974657), Unit: time.Millisecond,
	TimeBits: 41, WorkerBits: 10, SequenceBits: 12,
}

// Parts holds the fields of a Snowflake ID.
type Parts struct {
	Time     time.Time
	Worker   uint32
	Sequence uint32
}

func (l Layout) check() error {
	switch {
	case l.Unit < time.Millisecond || l.Unit > time.Second || time.Second%l.Unit != 0:
		return fmt.Errorf("%w layout: a unit of %v: want 1 ms to 1 s, dividing a second evenly", ErrInvalid, l.Unit)
	case l.TimeBits < 1 || l.TimeBits > 50 || l.WorkerBits > 20 || l.SequenceBits > 16 || int(l.TimeBits)+int(l.WorkerBits)+int(l.SequenceBits) > 63:
		return fmt.Errorf("%w layout: %d, %d and %d bits: want 1 to 50 for the time, at most 20 for the worker and 16 for the sequence, and 63 together",
			ErrInvalid, l.TimeBits, l.WorkerBits, l.SequenceBits)
	case l.Epoch.Year() < 1970 || l.Epoch.Year() > 2200:
		return fmt.Errorf("%w layout: the epoch %s: want a time from 1970 to 2200", ErrInvalid, l.Epoch)
	}
	return nil
}

// Parse splits an ID of this layout into its fields.
func (l Layout) Parse(id int64) (Parts, error) {
	if err := l.check(); err != nil {
		return Parts{}, err
	}
	tick := id >> (l.WorkerBits + l.SequenceBits)
	if id < 0 || tick>>l.TimeBits != 0 {
		return Parts{}, fmt.Errorf("%d is an %w Snowflake id: want a number from 0 with at most %d bits",
			id, ErrInvalid, l.TimeBits+l.WorkerBits+l.SequenceBits)
	}
	return Parts{
		Time:     timeOf(l.Epoch.UnixNano(), int64(l.Unit), tick),
		Worker:   uint32(id >> l.SequenceBits & (1<<l.WorkerBits - 1)),
		Sequence: uint32(id & (1<<l.SequenceBits - 1)),
	}, nil
}

// Snowflake generates Snowflake IDs. A generator reserves a new worker number from the cluster for
// each minute. Its IDs ascend even if the clock is set back. IDs from different processes are
// ordered by time as far as their clocks agree. In a burst above the layout's rate, IDs run ahead
// of the clock by at most 0.1 s.
//
// Each tick starts at a random sequence number, so that id % n is uniform even at low rates. If the
// clock jumps forward by more than five minutes and is then corrected, IDs return to the current
// time.
type Snowflake struct {
	layout Layout
	line   timeline
}

// NewSnowflake returns a Snowflake ID generator for the given name. Each generator reserves one of
// the layout's worker numbers per minute, so a restarted process uses another one.
func NewSnowflake(c Counter, name string, l Layout) (*Snowflake, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	key, err := counterKey(name, "snowflake")
	if err != nil {
		return nil, err
	}
	workers := uint32(1) << l.WorkerBits
	return &Snowflake{layout: l, line: timeline{
		clock: newClock(), epoch: l.Epoch.UnixNano(), unit: int64(l.Unit),
		ticks: 1 << l.TimeBits, sequenceBits: l.SequenceBits, scatter: 1<<l.SequenceBits - 1, ranged: true,
		workers:      pool{counter: c, key: key, size: workers, perCounter: max(1, workers/16)},
		reservations: newReservations(),
	}}, nil
}

// Next returns a new ID. It blocks if the rate exceeds the layout's capacity. At most once a
// minute, it also waits for the cluster if the next worker number was not prefetched in time.
func (s *Snowflake) Next(ctx context.Context) (int64, error) {
	m, err := s.line.next(ctx)
	if err != nil {
		return 0, fmt.Errorf("no Snowflake id: %w", err)
	}
	l := &s.layout
	return m.tick<<(l.WorkerBits+l.SequenceBits) | int64(m.worker)<<l.SequenceBits | int64(m.sequence), nil
}

// Close stops the generator's background requests.
func (s *Snowflake) Close() { s.line.reservations.close() }
