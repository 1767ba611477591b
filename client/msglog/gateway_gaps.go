package msglog

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// A lost machine raises the counter of every idle conversation to the end of a gap. The Gateway does not void such a
// gap, because no reader has to pass it until a row follows, and the writer of that row voids it.
//
// A writer may still hold a number inside the gap, and no report will announce its row. The Gateway therefore reads
// the conversation twice more, the last time after lateMax, and then rests until the next report. A Log gives up
// a number that it has held for half of lateMax, so its messages arrive before that last read.
//
// Any other absent number is still voided. A retry of its message gets the same number however late it comes, and
// only the void makes it take a new one, which the watch reports.

const (
	// secondGapRead is the time from a gap's report to its second read. Most slow writers have committed by then.
	secondGapRead = 5 * time.Second
	// askTimeout limits the question whether numbers are in a gap, because their subscriptions read nothing meanwhile.
	askTimeout = 2 * time.Second
)

// lateMax is how long after its report a gap is read. It leaves a writer the time to wait for the grace period.
func (l *Log) lateMax() time.Duration { return max(time.Minute, 4*l.cfg.Grace) }

// gapAnswer is what seqsvr has said of the absent numbers at the end of a subscription's conversation.
type gapAnswer struct {
	// span is the numbers. The answer no longer applies once the cursor or the reported number has moved.
	span
	// inGap is set if they all lie in declared gaps, or if the question has failed. failed is set in that case.
	inGap, failed bool
	// rests is set once the last read has found the gap empty.
	rests bool
}

// unreached returns the numbers between the cursor and the latest report.
func (s *Subscription) unreached() span {
	return span{position{s.conv.name, s.cursor + 1}, s.conv.issued}
}

func (s *Subscription) beforeGap() bool { return s.gap.inGap && s.gap.span == s.unreached() }

// waitsAtEnd reports whether the last read found no row after the absent numbers.
func (s *Subscription) waitsAtEnd() bool { return len(s.vacancies) > 0 && s.vacancies[0].atEnd }

// mustAsk reports whether seqsvr has to say whether the absent numbers are a gap, before the subscription's next turn.
// Nearly every message is reported before it is stored, so the Gateway asks only before it would void, or if a quiet
// conversation has risen by several numbers.
func (s *Subscription) mustAsk(wouldVoid bool) bool {
	if !s.waitsAtEnd() || s.gap.span == s.unreached() {
		return false
	}
	return wouldVoid || s.conv.wasQuiet && s.conv.issued-s.cursor > 1
}

// askAboutGaps starts the question for some subscriptions, and then schedules their next turns. The caller holds g.mu.
func (g *Gateway) askAboutGaps(subs []*Subscription) {
	for _, s := range subs {
		s.reading, s.reportedDuringRead, s.gap = true, false, gapAnswer{span: s.unreached()}
	}
	// The devices of one conversation mostly have the same cursor.
	firsts, indexes := distinct(subs, func(s *Subscription) position { return s.gap.position })
	marks := convert(firsts, func(p position) client.Mark { return client.Mark{Key: g.key(p.conversation), Last: p.seq - 1} })
	g.running.Go(func() {
		ctx, cancel := context.WithTimeout(g.ctx, askTimeout)
		defer cancel()
		differences, err := g.numbers.Diff(ctx, marks)
		if err != nil {
			g.complain(fmt.Errorf("msglog: asking for the gaps of %d conversations: %w", len(marks), err))
		}

		g.mu.Lock()
		defer g.mu.Unlock()
		var waiting []*Subscription
		for i, s := range subs {
			d := client.Difference{Err: err}
			if len(differences) > 0 {
				d = differences[indexes[i]]
			}
			s.reading, s.gap.failed = false, d.Err != nil || d.InHoles < 0
			s.gap.inGap = s.gap.failed || d.InHoles == d.Missing
			switch {
			case !s.behind():
			case s.reportedDuringRead:
				g.readSoon(s)
			default:
				waiting = append(waiting, s)
			}
		}
		g.postpone(waiting, false, time.Now())
	})
}

// nextGapRead ends the wait of a subscription that has found its gap empty. It returns the time of the gap's next
// read, or false if the subscription rests. It never rests without an answer from seqsvr.
func (g *Gateway) nextGapRead(s *Subscription) (due time.Time, ok bool) {
	s.vacancies, s.live = nil, true
	s.noteWait(nil)
	for _, after := range []time.Duration{secondGapRead, g.log.lateMax()} {
		if due = s.conv.reported.Add(after); due.After(s.readBegan) {
			return g.roundUp(due, pauseMax), true
		}
	}
	s.gap.rests = !s.gap.failed
	return g.roundUp(s.readBegan.Add(g.log.lateMax()), pauseMax), s.gap.failed
}
