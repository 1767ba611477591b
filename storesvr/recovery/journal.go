package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Releases up to 0.15.0 wrote no backup of a recovery's result. They listed its margin in a hidden journal next to the
// backups instead. A recovery from a backup that predates such an entry must still add that margin.

const (
	journalName     = ".seqsvr-restores.json"
	journalBytesMax = 1 << 20
)

// UnrecordedAdvice names the remedy for an earlier recovery or reopening that no copy includes.
const UnrecordedAdvice = `"Repeated recoveries" in docs/operate/recovery.md`

type journalEntry struct {
	TimeMS int64 `json:"time_ms"`
	// Cluster is the name of the backed-up cluster. TargetID is the ID of the cluster that it was
	// restored into.
	Cluster  string `json:"cluster"`
	TargetID string `json:"target_id"`
	// Margin does not include the margins of earlier restores.
	Margin int64 `json:"margin"`
	// Sets names the Sets that the restore changed. Without it, the entry concerns all Sets.
	Sets []string `json:"sets"`
	// Exports is as in backup.Recovered.
	Exports []int64 `json:"exports"`

	// path is the journal that has the entry.
	path string
}

// follows reports whether a copy lacks the restore. That of any Set counts, because the keys may have migrated there.
func (e journalEntry) follows(c *Copy) bool {
	if e.Cluster != c.Meta.Genesis.Cluster || slices.Contains(c.Meta.Recovery.Restores, e.TimeMS) {
		return false
	}
	return e.TimeMS >= c.AsOf().Add(-maxClockSkew).UnixMilli()
}

// carryJournal sets Missed in each loaded copy to the margins of the listed restores that the copy does not include.
func (p *Plan) carryJournal(ctx context.Context, places []Place) error {
	for _, place := range places {
		entries, err := readJournal(ctx, place)
		if err != nil {
			return fmt.Errorf("read the restore journal %s: %w: nothing was changed: repair it; "+
				"or move it aside, and follow %s", place.Join(journalName), err, UnrecordedAdvice)
		}
		for _, e := range entries {
			e.path = place.Join(journalName)
			same := slices.IndexFunc(p.journal, func(old journalEntry) bool { return old.TimeMS == e.TimeMS && old.TargetID == e.TargetID })
			switch {
			case e.Cluster != p.request.Cluster:
			case same < 0:
				p.journal = append(p.journal, e)
			case e.Margin > p.journal[same].Margin:
				p.journal[same] = e
			}
		}
	}
	for _, c := range p.Load {
		c.Missed = 0
		for _, e := range p.journal {
			if !e.follows(c) {
				continue
			}
			if terms.Seq(e.Margin) >= terms.MaxSeq-c.Missed { // The recovery adds a margin of its own.
				return errors.New("the margins in the restore journal exceed the largest number: nothing was changed: " +
					"give each entry the margin that its restore printed, in " + e.path)
			}
			if c.Missed += terms.Seq(e.Margin); c == p.Base {
				p.note("the data may predate the restore of %s: adding its margin of %d", time.UnixMilli(e.TimeMS).UTC().Format(time.RFC3339), e.Margin)
			}
		}
	}
	return nil
}

// Missed returns the listed restores that the base lacks. Their margins are left out, because the merge adds them.
func (p *Plan) Missed() (missed []Reopen) {
	for _, e := range p.journal {
		if e.follows(p.Base) {
			missed = append(missed, Reopen{TimeMS: e.TimeMS})
		}
	}
	return missed
}

func readJournal(ctx context.Context, place Place) (entries []journalEntry, err error) {
	r, err := place.Open(ctx, place.Join(journalName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	err = json.NewDecoder(io.LimitReader(r, journalBytesMax)).Decode(&entries)
	if err == nil && slices.ContainsFunc(entries, func(e journalEntry) bool { return e.Margin < 1 }) {
		err = errors.New("an entry has no positive margin")
	}
	return entries, err
}
