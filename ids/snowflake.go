package ids

import (
	"context"
	"fmt"
	"time"
)

// Layout says how an id of 63 bits is made of a time, a worker number and a
// sequence number, from the highest bits to the lowest.
type Layout struct {
	// Epoch is the time 0.
	Epoch time.Time
	// Unit is the length of a tick of time: 1 ms to 1 s, and a whole number of
	// them in a second.
	Unit time.Duration
	// TimeBits, WorkerBits and SequenceBits are 63 or less together.
	TimeBits, WorkerBits, SequenceBits uint8
}

// Twitter is the layout of Twitter's Snowflake: 41, 10 and 12 bits, until 2080. It gives
// at most 4096 ids a millisecond to each worker.
var Twitter = Layout{
	Epoch: time.UnixMilli(1288834974657), Unit: time.Millisecond,
	TimeBits: 41, WorkerBits: 10, SequenceBits: 12,
}

// Parts are what a Snowflake id is made of.
type Parts struct {
	Time     time.Time
	Worker   uint32
	Sequence uint32
}

func (l Layout) check() error {
	switch {
	case l.Unit < time.Millisecond || l.Unit > time.Second || time.Second%l.Unit != 0:
		return fmt.Errorf("%w layout: a unit of %v: want 1 ms to 1 s, and a whole number of them in a second", ErrInvalid, l.Unit)
	case l.TimeBits < 1 || l.TimeBits > 50 || l.WorkerBits > 20 || l.SequenceBits > 16 || int(l.TimeBits)+int(l.WorkerBits)+int(l.SequenceBits) > 63:
		return fmt.Errorf("%w layout: %d, %d and %d bits: want 1 to 50 for the time, at most 20 for the worker and 16 for the sequence, and 63 together",
			ErrInvalid, l.TimeBits, l.WorkerBits, l.SequenceBits)
	case l.Epoch.Year() < 1970 || l.Epoch.Year() > 2200:
		return fmt.Errorf("%w layout: the epoch %s: want a time from 1970 to 2200", ErrInvalid, l.Epoch)
	}
	return nil
}

// Parse takes an id of this layout apart.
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

// Snowflake makes Snowflake ids. A process gets another worker number for each
// minute, from the cluster. Its ids ascend, also when its clock is set back; those of
// several processes are in order of time as far as their clocks agree. In a burst above the
// layout's rate ids run ahead of the clock, by 0.1 s at most.
//
// Each tick starts at a random sequence number, so that id % n is uniform at low rates too.
// If the clock jumps forward by over five minutes and is corrected, IDs return to the present.
type Snowflake struct {
	layout Layout
	line   timeline
}

// NewSnowflake makes a generator. In a minute there are as many worker numbers as the
// layout has, and each start of a process takes one.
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
		ticks: 1 << l.TimeBits, sequenceBits: l.SequenceBits, scatter: 1<<l.SequenceBits - 1,
		workers: pool{counter: c, key: key, size: workers, part: max(1, workers/16)},
		claims:  newClaims(),
	}}, nil
}

// Next makes an id. It waits where more are asked for than the layout has for the
// time, and once a minute at most for the cluster, if that did not answer ahead.
func (s *Snowflake) Next(ctx context.Context) (int64, error) {
	m, err := s.line.next(ctx)
	if err != nil {
		return 0, fmt.Errorf("no Snowflake id: %w", err)
	}
	l := &s.layout
	return m.tick<<(l.WorkerBits+l.SequenceBits) | int64(m.worker)<<l.SequenceBits | int64(m.sequence), nil
}

// Close ends what the generator does in the background.
func (s *Snowflake) Close() { s.line.claims.close() }
