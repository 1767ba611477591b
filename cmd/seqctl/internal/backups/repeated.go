package backups

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

func (r *restoring) reopens() bool {
	return r.close || slices.ContainsFunc(r.sets, func(s answers.Set) bool { return s.Closed != "" })
}

// carryEarlier increases the safety margin if the same backup was restored before. Each earlier
// restore advanced the counters, so this one must add those margins too or numbers would repeat.
func (r *restoring) carryEarlier(paths []string) (err error) {
	if r.journal, err = recovery.ReadJournal(paths); err != nil {
		return err
	}
	var summaries []backup.Summary
	for _, f := range r.files {
		summaries = append(summaries, f.Summary)
	}
	for _, e := range r.journal.MissedBy(summaries) {
		if e.TargetID == r.clusterID && !r.reopens() {
			continue // that restore already advanced this cluster's counters
		}
		if e.Margin > int64(terms.MaxSeq)-r.Margin {
			return fmt.Errorf("the margins in the restore journal and this one exceed the largest number: "+
				"nothing was advanced: omit --margin, or %s", r.journal.RepairAdvice())
		}
		r.earlier, r.carried, r.Margin = append(r.earlier, e), r.carried+e.Margin, r.Margin+e.Margin
	}
	return nil
}

func (r *restoring) announceEarlier() {
	for _, e := range r.earlier {
		fmt.Fprintf(r.Err, "the backup may predate the restore of %s: adding its margin of %d\n", time.UnixMilli(e.TimeMS).UTC().Format(time.RFC3339), e.Margin)
	}
	fmt.Fprintf(r.Err, "assuming that %s lists every restore since the backup; after an unlisted restore or reopen, numbers and IDs "+
		"can repeat: for each one, run this command again with --close before writers return\n", strings.Join(r.journal.Paths, ", "))
}

// closedBootstrapIDs returns the bootstrap IDs of the closed Sets. A Set that is lost again gets another.
func (r *restoring) closedBootstrapIDs() (ids []string) {
	for i := range r.sets {
		if s := &r.sets[i]; s.Closed != "" {
			ids = append(ids, s.Said.Founding)
		}
	}
	return ids
}

// record adds this restore to the journal. It is pending until its Sets are open.
func (r *restoring) record(at time.Time, pending []string) error {
	r.journal.Put(recovery.JournalEntry{
		TimeMS: at.UnixMilli(), Cluster: r.settings().Genesis.Cluster, TargetID: r.clusterID,
		Margin: r.Margin - r.carried, Reopened: r.reopens(), Sets: r.changed, Exports: r.counters.Exports(), Pending: pending,
	})
	return r.journal.Write()
}

// restoreTimes returns the times of this restore and all earlier ones. ID generators use them to
// avoid repeating IDs.
func (r *restoring) restoreTimes(now time.Time) []int64 {
	times := []int64{now.UnixMilli()}
	for _, f := range r.files {
		times = append(times, f.Meta.Recovery.Restores...)
		if f.Untouched > f.Meta.Recovery.Floor {
			times = append(times, f.Made.UnixMilli())
		}
	}
	for _, e := range r.earlier {
		if e.Reopened {
			times = append(times, e.TimeMS)
		}
	}
	return times
}
