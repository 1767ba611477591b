package logtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func (d Database) hungFanOut(t *testing.T) {
	if d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	g := d.startGateway(t, 200*time.Millisecond)
	hung := g.beginFanOut(d.groupSize(), "a") // before the gateway could void its numbers
	subs, other := g.join(d.groupSize()), g.add("other", 0)
	testenv.Eventually(t, Timeout, "an attempt to void", func() bool { return g.counted.transactions.begun() > 0 })
	began := time.Now()
	g.counted.statements.Store(0)

	// The abandoned number of another conversation is voided although nearly all others are locked.
	g.abandon("other", 1)
	g.expect(other, fmt.Sprint(g.append("other", "b"), ":b"))
	// A turn has one query, and up to 10 attempts of up to 6 statements. There is one turn a second, and the other
	// conversation may add some.
	if n, most := g.counted.statements.Load(), int64(61*(3+time.Since(began).Seconds())); n > most {
		t.Errorf("%d statements behind a fan-out to %d members, want at most %d", n, len(subs), most)
	}
	must(t, hung.Commit())
	for _, s := range subs {
		g.expect(s, "1:a")
	}
}

// The members of a hung fan-out have had other messages since, each at its own time.
func (d Database) latestVacancyComesFirst(t *testing.T) {
	if d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	const members = 400
	g := d.startGateway(t, time.Second)
	hung := g.beginFanOut(members, "hung")
	defer func() { _ = hung.Rollback() }()
	var rows []string
	var followers []msglog.Follower
	for i := range members + 1 { // The last is no member, and its writer has died.
		rows = append(rows, fmt.Sprintf("('%s', 2, 2, %d, 'later')", g.room(i), i))
		followers = append(followers, msglog.Follower{Conversation: g.room(i), Issued: 2, Reported: time.Now()})
	}
	_, err := g.db.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES " + strings.Join(rows, ", "))
	must(t, err)
	_, err = g.writer.FollowMany(g.ctx, followers)
	must(t, err)
	all, err := g.writer.FollowMany(g.ctx, followers[members:])
	must(t, err)
	if got := labels(all[0].Page); got != "2:later" {
		t.Errorf("after one call, the other conversation has %q", got)
	}
}

// A fan-out to five times as many members as one read takes costs one query a second while it hangs.
func (d Database) hugeHungFanOut(t *testing.T, grace time.Duration) {
	g := d.startGateway(t, grace)
	members := 5 * d.groupSize()
	commit := d.hangFanOut(g, members)
	var subs []*msglog.Subscription
	for i := range members {
		subs = append(subs, g.add(i, 0))
	}
	testenv.Eventually(t, Timeout, "three seconds with at most a query and ten transactions each", func() bool {
		g.counted.reads.Store(0)
		before := g.counted.transactions.begun()
		notify.Pause(g.ctx, 3*time.Second)
		reads := g.counted.reads.Load()
		return reads > 0 && reads <= 3 && g.counted.transactions.begun()-before <= 30
	})
	commit()
	for i, s := range subs {
		page, err := s.Next(g.ctx)
		if err != nil || len(page.Messages) != 1 || page.Messages[0].ID != "a" {
			t.Fatalf("member %d got %q, %v", i, labels(page), err)
		}
	}
}

// More conversations have an abandoned number than one statement takes on MySQL and SQLite.
func (d Database) manyDeadWriters(t *testing.T) {
	const members = 1200
	g := d.startGateway(t, time.Second)
	must(t, g.beginFanOut(members, "a").Rollback())
	for _, s := range g.join(members) {
		g.awaitCursor(s, 1)
	}
	if n := g.errors.Load(); n > 0 {
		t.Errorf("the gateway reported %d errors", n)
	}
}

// hangFanOut stops the largest kind of fan-out that the database has before its commit. On PostgreSQL, that
// is one transaction for all members, as in msglog_append_many. Elsewhere it is AppendMany.
func (d Database) hangFanOut(g *gateway, members int) (commit func()) {
	if d.Dialect == msglog.PostgreSQL {
		tx := g.beginFanOut(members, "a")
		return func() { must(g, tx.Commit()) }
	}
	db, writer := d.openCounted(g)
	resume := writer.commits.hold(1)
	g.Cleanup(resume)
	inboxes := numbered(g.room(""), members)
	log := d.newLog(g, db, g.numbers, time.Hour)
	fanOut := inBackground(func() error {
		_, err := log.AppendMany(g.ctx, inboxes, "a", nil)
		return err
	})
	// The transaction reads only after its insert.
	testenv.Eventually(g, Timeout, "the insert", func() bool { return writer.transactions.begun() > 0 && writer.reads.Load() > 0 })
	return func() {
		resume()
		must(g, fanOut())
	}
}
