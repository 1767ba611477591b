package offsite

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

func dataOf(s *backuptest.Set) func() Data { return func() Data { return DataOf(&s.Meta, s.Applied) } }

func TestWhatAnUploaderDoesAboutAnEarlierFileOfItsName(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	made := now.Add(-2 * time.Hour)
	descend := func(restored time.Time) func(own, other *backuptest.Set) {
		return func(own, other *backuptest.Set) {
			other.Genesis.ClusterID, own.Recovery.Ancestors = "b", map[string]int64{"b": restored.UnixMilli()}
		}
	}
	for name, c := range map[string]struct {
		history         func(own, other *backuptest.Set)
		method, refusal string
		kept, closes    bool
		report          string
	}{
		"an old backup":      {},
		"no right to delete": {method: "DELETE", refusal: "AccessDenied", kept: true},
		"no right to read":   {method: "GET", refusal: "AccessDenied", kept: true, report: "read s1-n1-"},
		"archived":           {method: "GET", refusal: "InvalidObjectState", kept: true},
		"a closed Set":       {history: func(own, _ *backuptest.Set) { own.Closed = "stale" }, kept: true},
		"another cluster":    {history: func(_, other *backuptest.Set) { other.Genesis.ClusterID = "b" }, kept: true, report: "another cluster"},
		"an ancestor":        {history: descend(now), kept: true},
		"a living ancestor":  {history: descend(made.Add(-time.Hour)), kept: true, report: "another cluster"},
		"a rollback":         {history: func(_, other *backuptest.Set) { other.Applied++ }, kept: true, closes: true},
		"a reopened rollback": {history: func(own, other *backuptest.Set) {
			other.Untouched, own.Untouched, own.Recovery.Restores = 9, 5, []int64{now.UnixMilli()}
		}, kept: true},
		"a rehearsed recovery": {history: func(own, other *backuptest.Set) {
			other.Genesis.BootstrapID, other.Recovery.Restores = status.Successor(own.Genesis.BootstrapID, made), []int64{made.UnixMilli()}
		}, kept: true, report: "rehearsal"},
	} {
		t.Run(name, func(t *testing.T) {
			server, dir := servers.StartMemoryBucket(t), t.TempDir()
			policy := backup.Retention{Prefix: "s1-n1-", Every: time.Hour, Keep: 1}
			own, other := backuptest.New("prod", "a"), backuptest.New("prod", "a")
			if c.history != nil {
				c.history(own, other)
			}
			server.Put(policy.Name(made), other.Backup(made))
			server.Refuse(c.method, policy.Name(made), c.refusal)
			testenv.Must(t, os.WriteFile(filepath.Join(dir, policy.Name(now)), own.Backup(now), 0o600))
			u, err := New(dir, server.URL, policy, zap.NewNop())
			testenv.Must(t, err)
			defer u.folder.Close()
			// In the last round, the store deletes a backup after the Uploader has listed it.
			vanished := []string{policy.Name(now.Add(-time.Second))}
			for round, local := range [][]string{u.policy.Files(u.dir), u.policy.Files(u.dir), vanished} {
				if err := u.sync(t.Context(), local, dataOf(own)); (err == nil) != (c.report == "") || !strings.Contains(fmt.Sprint(err), c.report) {
					t.Errorf("round %d: the report is %v", round, err)
				}
			}
			if _, newest := u.Newest(); !newest.Equal(now) || slices.Contains(server.Names(), policy.Name(made)) != c.kept {
				t.Errorf("the newest upload is of %v, and the bucket has %q", newest, server.Names())
			}
			elected := dataOf(own)()
			own.Applied += 100 // The log has grown past the backup before the leader looks.
			server.Put(policy.Name(now.Add(-time.Second)), own.Backup(now))
			_ = u.contents.refresh(t.Context(), u.folder, server.Names())
			if newer := u.NewerThan(elected, dataOf(own)); (newer != "") != c.closes {
				t.Errorf("the newer backup is %q", newer)
			}
		})
	}
}
