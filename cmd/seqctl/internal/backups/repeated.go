package backups

import (
	"fmt"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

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
		if e.TargetID == r.clusterID {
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
	fmt.Fprintf(r.Err, "assuming that %s lists every restore since the backup; after an unlisted restore or reopen, numbers "+
		"can repeat: pass a --margin that includes its margin\n", strings.Join(r.journal.Paths, ", "))
}

// record adds this restore to the journal.
func (r *restoring) record() error {
	r.journal.Put(recovery.JournalEntry{
		TimeMS: latestClock(r.sets).UnixMilli(), Cluster: r.settings().Genesis.Cluster, TargetID: r.clusterID,
		Margin: r.Margin - r.carried, Sets: r.changed,
	})
	return r.journal.Write()
}
