package leader

import (
	"cmp"
	"math"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// grantedPage is the most keys in one reply to a takeover.
const grantedPage = 4 * parcel.PartKeys

// readGranted returns a page of the counters that a session may load. The caller has confirmed its
// leadership: an outdated page could hold a reservation that has been released.
//
// The scan is not paced, because each key that is not loaded yet makes its caller wait for a commit.
func (l *Leader) readGranted(q *seqpb.GrantedScan) (*seqpb.GrantedPage, error) {
	after, err := status.Key(cmp.Or(q.After, &seqpb.KeyRef{Space: q.Space}))
	if err != nil {
		return nil, err
	}
	f := disk.Filter{
		Within: &sets.Range{Space: after.Space, Last: math.MaxUint64},
		Of:     map[terms.Section]bool{},
		Match:  func(_ terms.Section, r state.Record) bool { return r.Floor < r.Bound },
	}
	if q.After == nil {
		after = terms.Key{}
	}
	for _, sec := range q.Sections {
		f.Of[terms.Section(sec)] = true
	}
	l.grantedReads.Add(1)
	page, err := l.group.Scan(f, after, grantedPage)
	if err != nil {
		return nil, err
	}
	var b parcel.Builder
	for i := range page.Records {
		kr := &page.Records[i]
		if c, ok := page.Meta.GrantedCounter(terms.SessionID(q.Session), kr.Key, kr.Record, kr.Gaps); ok {
			b.Add(c)
		}
	}
	rep := &seqpb.GrantedPage{}
	for _, part := range b.Parts() {
		rep.Parts = append(rep.Parts, []byte(part))
	}
	if !page.Done {
		rep.Next = status.KeyRef(page.Next)
	}
	return rep, nil
}
