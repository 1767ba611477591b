package ids

import "fmt"

// RangedCounter is a Counter whose cluster may use only some Snowflake workers. Clusters with
// disjoint ranges never generate the same ID.
type RangedCounter interface {
	Counter
	// SnowflakeWorkers returns the range from ≤ worker < to. It is in terms of the 1,024 workers of the
	// Twitter layout, and in steps of 64. Other layouts use the same fraction of their workers.
	SnowflakeWorkers() (from, to uint32)
}

// ownWorkers narrows a pool of Snowflake workers to the cluster's range. A worker's counter stays the
// same, so generators that have another range, or none, never get the same worker from one cluster.
func (p pool) ownWorkers() (pool, error) {
	const all = 1024
	counter, ok := p.counter.(RangedCounter)
	if !ok {
		return p, nil
	}
	from, to := counter.SnowflakeWorkers()
	counters := p.size / p.perCounter
	if from >= to || to > all || from*counters%all != 0 || to*counters%all != 0 {
		return p, fmt.Errorf("%w range of workers, %d-%d of %d: the layout's %d workers cannot be divided like that", ErrInvalid, from, int64(to)-1, all, p.size)
	}
	p.firstCounter, p.size = from*counters/all, (to-from)*counters/all*p.perCounter
	return p, nil
}
