package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestJournalOfAnEarlierReleaseAddsTheMarginsThatTheBackupLacks(t *testing.T) {
	server, replica, s := servers.StartMemoryBucket(t), servers.StartMemoryBucket(t), backuptest.New("prod", "a")
	// entry has the format of release 0.15.0.
	entry := func(after time.Duration, cluster string, margin int) string {
		return fmt.Sprintf(`{"time_ms":%d,"cluster":%q,"target_id":"a","margin":%d,"reopened":true,"sets":["s1"],"pending":["n1"]}`,
			start.Add(after).UnixMilli(), cluster, margin)
	}
	s.Recovery.Restores = []int64{start.Add(-time.Second).UnixMilli()}
	upload(server, s, 0)
	upload(replica, s, 0)
	server.Put(journalName, fmt.Appendf(nil, "[%s,%s,%s,%s,%s]\n", entry(-time.Hour, "prod", 1), entry(-time.Second, "prod", 10),
		entry(time.Minute, "other", 100), entry(time.Hour, "prod", 5), entry(2*time.Hour, "prod", 20_000)))
	replica.Put(journalName, []byte("["+entry(time.Hour, "prod", 1000)+"]"))
	p, err := prepare(t, firstSet, server.URL, replica.URL)
	testenv.Must(t, err)
	if p.Base.Missed != 21_000 || len(p.Missed()) != 2 {
		t.Errorf("the base has missed %d in %v", p.Base.Missed, p.Missed())
	}
}

func TestDeniedJournalIsAbsentOnlyIfTheListingLacksIt(t *testing.T) {
	server := servers.StartMemoryBucket(t)
	upload(server, backuptest.New("prod", "a"), 0)
	server.Refuse("GET", journalName, "AccessDenied")
	_, err := prepare(t, firstSet, server.URL)
	testenv.Must(t, err)
	server.Put(journalName, []byte("[]"))
	if _, err := prepare(t, firstSet, server.URL); !strings.Contains(fmt.Sprint(err), "restore journal") {
		t.Errorf("an unreadable journal was ignored: %v", err)
	}
}
