package offsite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/retention"
)

// Search finds out whether the bucket has backups of a Set that is about to be bootstrapped. They mean
// that the Set has issued numbers before, and must wait for a restore instead of starting at 1.
type Search struct {
	uploader *Uploader
	set      string
	result   atomic.Pointer[searchResult]
}

type searchResult struct {
	found      bool
	whyUnknown string
}

// NewSearch returns a Search that has no answer yet. It makes no request.
func (u *Uploader) NewSearch(set string) *Search {
	s := &Search{uploader: u, set: set}
	s.noteUnknown("it has not answered yet")
	return s
}

// Result reports whether the bucket has backups of the Set. While that is unknown, whyUnknown says why, and
// what the operator can do.
func (s *Search) Result() (found bool, whyUnknown string) {
	r := s.result.Load()
	return r.found, r.whyUnknown
}

// Run asks the bucket until it answers, until the store has data, or until ctx ends.
func (s *Search) Run(ctx context.Context, hasData func() bool) {
	for !hasData() {
		names, err := s.uploader.folder.List(ctx)
		if err == nil {
			s.noteAnswer(names)
			return
		}
		// A bucket that does not exist is no answer either, because its name may be misspelled.
		s.noteUnknown(err.Error())
		if !notify.Pause(ctx, searchRetry) {
			return
		}
	}
}

// noteAnswer counts the backups of any node of the Set, because replacements may have new names.
func (s *Search) noteAnswer(names []string) {
	found := slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, s.set+"-") })
	if found {
		s.uploader.log.Warn("the bucket has backups of this Set, but this node has no data: unless its peers have the data, "+
			"a Set that owns keys waits for seqctl restore or seqsvr recover; "+retention.StartAgain,
			zap.Stringer("backups", s.uploader.folder.URL))
	}
	s.result.Store(&searchResult{found: found})
}

func (s *Search) noteUnknown(cause string) {
	s.result.Store(&searchResult{whyUnknown: fmt.Sprintf("it is unknown whether %.300s has backups of the Set (%.400s): make the bucket readable, "+
		"or set found_closed and restore a backup; only if the Set is new, start it once without backup_url", s.uploader.folder.URL.Plain(), cause)})
}
