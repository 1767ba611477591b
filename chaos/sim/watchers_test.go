package sim

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The runs of Varied have watchers too, and mix all faults. A fault that ends the streams makes up for a
// missed change, so these runs each have few kinds.
func TestWatchesKeepTheirPromises(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, opt := range map[string]Options{
		"handovers":  {Faults: PlannedFaults(), IdleAfter: 200 * time.Millisecond},
		"takeovers":  {Faults: Faults{"lose-alloc": 1}, resident: true},
		"elections":  {Faults: LosslessFaults(), snapshotEvery: time.Second},
		"switches":   {Faults: Faults{"switch-space": 1}},
		"migrations": {Faults: Faults{"migrate": 1}, Sets: 2, Allocs: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt.watchers, opt.ExactKeys, opt.Duration, opt.Rate = true, 2, 15*time.Second, 5
			runSeeds(t, opt, 1, func(t *testing.T, rep Report) {
				if rep.pushed < 20 || len(rep.Faults) == 0 {
					t.Errorf("%d changes were pushed, under the faults %v", rep.pushed, rep.Faults)
				}
			})
		})
	}
}

var (
	acrossRestores = Options{
		Faults:   Faults{"old-stores": 1},
		watchers: true, wholeFeed: true, ExactKeys: 2, Duration: time.Minute, Rate: 5,
	}
	acrossMigrations = Options{
		Faults: Faults{"migrate": 1}, Sets: 2, Allocs: 2,
		watchers: true, wholeFeed: true, ExactKeys: 2, Duration: time.Minute, Rate: 5,
	}
)

func TestNoPositionIsTrustedAfterARestoreOrAMigration(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, opt := range []Options{acrossRestores, acrossMigrations} {
		runSeeds(t, opt, 3, func(t *testing.T, rep Report) {
			if rep.resumed == 0 || len(rep.Faults) == 0 {
				t.Errorf("%d streams resumed, under the faults %v", rep.resumed, rep.Faults)
			}
		})
	}
}

func TestSimulatorDetectsBrokenWatches(t *testing.T) {
	t.Parallel()
	with := func(tamper func(*seqpb.ReadReply)) Options {
		return Options{Faults: Faults{"drain": 1}, UIDs: 1, Names: -1, ExactKeys: 2, Duration: 15 * time.Second, watchers: true, tamperWithReads: tamper}
	}
	trusting := func(opt Options) Options {
		opt.trustPositions = true
		return opt
	}
	findDefects(t, []defect{
		{name: "a position outlasts a restore", want: "position wrongly trusted", options: trusting(acrossRestores)},
		{name: "a position outlasts a migration", want: "position wrongly trusted", options: trusting(acrossMigrations)},
		{
			name: "a feed that fell behind continues", want: "update never pushed",
			options: with(func(rep *seqpb.ReadReply) {
				if rep.Feed != nil {
					rep.Feed.Restarted = false
				}
			}),
		},
		{
			name: "the feed reports a number ahead of its commit", want: "reported before its commit",
			options: with(func(rep *seqpb.ReadReply) {
				if changes := rep.Feed.GetChanges(); len(changes) > 0 {
					value := changes[len(changes)-8:]
					binary.LittleEndian.PutUint64(value, binary.LittleEndian.Uint64(value)+1)
				}
			}),
		},
		{
			name: "a first value is out of date", want: "stale watch",
			options: with(func(rep *seqpb.ReadReply) {
				if len(rep.Value) == 2 && !rep.WithGaps { // the keys of a plain stream
					rep.Value[0] /= 2
				}
			}),
		},
	})
}
