package recovery

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

func TestDeniedJournalIsAbsentOnlyIfTheListingLacksIt(t *testing.T) {
	server := servers.StartMemoryBucket(t)
	server.Refuse("GET", journalName, "AccessDenied")
	backup := []string{strings.Replace(server.URL, "?", "/a.seqbackup?", 1)}
	if _, err := ReadJournal(backup); err != nil {
		t.Error(err)
	}
	server.Put(journalName, []byte("[]"))
	if _, err := ReadJournal(backup); err == nil {
		t.Error("an unreadable journal was ignored")
	}
}
