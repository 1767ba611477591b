package sim

import (
	"cmp"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Options configures one run. A zero field takes its default.
type Options struct {
	Seed uint64
	// Duration is how long faults are injected, in simulated time.
	Duration time.Duration
	// GapMin and GapMax bound the time between two injected faults.
	GapMin, GapMax time.Duration
	Faults         Faults
	Weather        network.Weather
	Bugs           Bugs
	// Lossless fails the run if any number is skipped. It also makes crashed processes restart
	// before their leases expire.
	Lossless bool
	// Planned fails the run if any call fails or any retry is not deduplicated. Use it only with a
	// reliable network and maintenance operations such as drains.
	Planned bool
	// Limits is the longest time that a key may be unavailable, by fault name.
	Limits map[string]time.Duration

	// Files is an empty directory for the stores' files. If it is "", the stores are kept in
	// memory.
	Files string
	// These fields size the cluster. Random migrations use only the first two Sets. Stores, Allocs
	// (AllocSvrs) and Spares (standby AllocSvrs) are per Set. SpareStores counts the standby store
	// machines.
	Sets, Stores, SpareStores, Allocs, Spares, Clients int
	UIDs, Names                                        int
	Sections                                           uint32
	// ExactKeys is the number of keys in an additional space that stays in exact (gapless) mode
	// throughout the run.
	ExactKeys int
	// Crowd is the number of extra keys created at the start, so that moving a section between
	// nodes takes longer.
	Crowd int
	// Step is how many numbers an AllocSvr reserves at a time. It is small, so that reservations
	// are frequent.
	Step uint64
	// Adaptive sizes each reservation by the key's allocation rate, up to Step.
	Adaptive bool
	TTL      time.Duration
	// PartKeys is roughly how many keys a migration transfers at a time. The source Set stops
	// serving those keys during the transfer. After FreezeTimeout, it cancels the transfer and
	// resumes serving them.
	PartKeys      int
	FreezeTimeout time.Duration
	// IdleAfter is how long a key may be unused before its AllocSvr evicts it. The default is
	// longer than the run.
	IdleAfter time.Duration
	// Rate is the calls per second of each client, and CallTimeout the timeout of each call.
	Rate        float64
	CallTimeout time.Duration
	// WithID is the fraction of allocations that have a request ID. Repeat is the fraction of those
	// that a client resends later. A resent request must get the same result, unless the server's
	// deduplication cache was lost.
	WithID, Repeat float64
	// Patience is the recovery timeout: how long the cluster may take to serve every key again
	// after the faults end.
	Patience time.Duration

	speeds speeds
	// snapshotEvery is how often the stores check whether to take a Raft snapshot; 0 means their
	// default.
	snapshotEvery time.Duration
	// resident makes the uid space resident.
	resident bool
	// watchers adds a gateway that checks the promises of watches (watchers.go).
	watchers bool
	// trustPositions gives old positions the current history, as if the nodes did not check it.
	trustPositions bool
	// wholeFeed turns off the overruns of the change feed, whose reads make up for a wrong position.
	wholeFeed bool
	// tamperWithReads, if set, changes each reply to an AllocSvr's reads.
	tamperWithReads func(*seqpb.ReadReply)
	// requestIDs is how many of the applications' request IDs a store keeps; 0 means its default.
	requestIDs int
	// newDrive, if set, creates each store's disk in a subdirectory of Options.Files.
	newDrive func(dir string) drive
	// atEnd, if set, is called just before the run's final allocations.
	atEnd func(*Cluster)
}

func (o Options) withDefaults() Options {
	set := func(v *int, d int) { *v = max(cmp.Or(*v, d), 0) }
	set(&o.Sets, 1)
	set(&o.Stores, 3)
	set(&o.Allocs, 3)
	set(&o.Spares, 1)
	set(&o.Clients, 4)
	set(&o.UIDs, 12)
	set(&o.Names, 4)
	o.Sections = cmp.Or(o.Sections, 8)
	o.Step = cmp.Or(o.Step, 40)
	o.Weather = cmp.Or(o.Weather, network.Rough())
	set(&o.PartKeys, 4)
	o.FreezeTimeout = cmp.Or(o.FreezeTimeout, 3*time.Second)
	o.TTL = cmp.Or(o.TTL, 2*time.Second)
	o.Duration = cmp.Or(o.Duration, time.Minute)
	o.GapMin = cmp.Or(o.GapMin, 200*time.Millisecond)
	o.GapMax = cmp.Or(o.GapMax, 2*time.Second)
	o.CallTimeout = cmp.Or(o.CallTimeout, 2*time.Second)
	o.Rate = cmp.Or(o.Rate, 20)
	o.Patience = cmp.Or(o.Patience, 15*time.Second)
	return o
}

func (o Options) steps() sections.Steps {
	if !o.Adaptive {
		return sections.Fixed(terms.Seq(o.Step))
	}
	return sections.Steps{Adaptive: true, Min: max(1, terms.Seq(o.Step)/10), Max: terms.Seq(o.Step), Target: time.Second, Keys: 64}
}

// Report holds the statistics and violations of a run.
type Report struct {
	Seed uint64
	// Failovers is the total number of resumed sessions, expired leases and leader elections.
	Failovers int
	// Resumed counts the sessions resumed after a crash, Expired the sessions whose lease expired,
	// and Elected the Raft leaders elected.
	Resumed, Expired, Elected int
	// Faults counts what was injected, by name.
	Faults map[string]int
	// Operations counts the clients' operations, and Answered those that succeeded.
	Operations, Answered int
	// Evicted counts the idle keys that were evicted.
	Evicted uint64
	// Moves counts the completed migrations, and Parts the chunks transferred.
	Moves, Parts int
	// ExactKeys counts the keys that were checked for a gapless sequence 1..n.
	ExactKeys int
	// NumbersLost counts the numbers in declared gaps that no client received.
	NumbersLost int64
	// Unserved is the longest time that a key was unavailable, by fault name.
	Unserved map[string]time.Duration
	// Recovery is how long the cluster took to serve every key after the last fault.
	Recovery   time.Duration
	Simulated  time.Duration
	Violations []string
	// Log is the file with the last events of a run that had a violation.
	Log string

	paths pathCounts
	// pushed counts the changes of the gateway's own keys that reached it.
	pushed int
	// resumed counts the checked streams that presented a position.
	resumed int
}

// pathCounts tells how often a run took production's optional paths; see disk.Counts and
// the counters of Cluster.
type pathCounts struct{ readAhead, checkpoints, flushes, streamed, overlapCrashes int64 }

// OK reports whether the run had no violations.
func (r *Report) OK() bool { return len(r.Violations) == 0 }

// Varied returns the options of a random run. Sizes, steps, timeouts and network conditions vary
// with the seed, so that many cluster shapes are tested.
func Varied(seed uint64) Options {
	r := random.New(seed, random.Hash("options"), 0)
	pick := func(of ...int) int { return of[r.Below(len(of))] }
	w := network.Rough()
	w.DelayMax = r.Between(200*time.Microsecond, 5*time.Millisecond)
	w.Loss = r.Within(0, 0.004)
	w.Straggle, w.StraggleMax = r.Within(0, 0.03), r.Between(10*time.Millisecond, 200*time.Millisecond)
	w.Duplicate, w.DuplicateMax = r.Within(0, 0.1), r.Between(time.Second, 10*time.Second)
	o := Options{
		Seed: seed, Faults: AllFaults(), Weather: w, watchers: true,
		Stores: pick(3, 3, 3, 5), SpareStores: 1, Allocs: pick(2, 3, 3, 4), Spares: pick(1, 1, 2), Clients: pick(3, 4, 5),
		UIDs: pick(6, 12, 20), Names: pick(1, 4), Sections: uint32(pick(2, 8, 8, 24)),
		Step: uint64(pick(8, 40, 40, 200)), TTL: time.Duration(pick(1000, 2000, 2000, 3000)) * time.Millisecond,
		Rate: float64(pick(10, 15, 20)), WithID: r.Within(0, 0.6), CallTimeout: time.Duration(pick(1000, 2000, 3000)) * time.Millisecond,
		IdleAfter: time.Duration(pick(0, 50, 200, 200, 1000)) * time.Millisecond,
		GapMin:    100 * time.Millisecond, GapMax: time.Duration(pick(1000, 1500, 2500)) * time.Millisecond,
		Adaptive: pick(0, 0, 1) == 1, Repeat: r.Within(0, 0.5),
	}
	// Even seeds keep their schedule, because tests replay some of them.
	if seed%2 == 1 {
		o.Faults["shrink-set"], o.Faults["pause-client"] = 2, 3
		o.Faults["late-replies"], o.Faults["recover"] = 6, 3
		o.Faults["slow-disks"], o.Faults["hung-disk"], o.Faults["lost-writes"] = 3, 4, 4
	}
	if seed%4 == 1 {
		o.Faults["broken-resumption"] = 8
	}
	if seed%4 == 3 {
		o.Faults["broken-handover"] = 8
	}
	o.resident = seed%3 == 0
	o.speeds = speedsOf(seed, o.TTL)
	if seed%setsEvery == 0 {
		o = o.inTwoSets()
	}
	return o
}

// One in every setsEvery seeds runs with two Sets, which takes twice as long.
const setsEvery = 4

func (o Options) inTwoSets() Options {
	r := random.New(o.Seed, random.Hash("sets"), 0)
	pick := func(of ...int) int { return of[r.Below(len(of))] }
	o.Sets, o.Stores, o.Allocs, o.Spares = 2, 3, pick(1, 2, 2), 1
	o.Faults = withMoves(o.Faults)
	o.PartKeys = pick(1, 2, 4, 20)
	o.FreezeTimeout = time.Duration(pick(300, 1000, 3000)) * time.Millisecond
	// A frozen chunk needs four commits in a row: the batch in flight, the release, its confirmation and
	// the seal. Each may first wait for another write. With less time, every attempt can be aborted.
	o.FreezeTimeout = max(o.FreezeTimeout, 4*2*(o.speeds.writeMax+o.speeds.roundTripMax))
	return o
}
