package backup_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

func TestLocalRetentionSparesOtherClustersAndNewerData(t *testing.T) {
	for _, c := range []struct {
		id    string
		ahead uint64
		kept  bool
	}{{"own", 0, false}, {"own", 1, true}, {"other", 0, true}, {"ancestor", 1, false}} {
		synctest.Test(t, func(t *testing.T) {
			dir, made := t.TempDir(), time.Now().Add(-5*time.Hour)
			own, earlier := backuptest.New("prod", "own"), backuptest.New("prod", c.id)
			own.Recovery.Ancestors = map[string]int64{"ancestor": time.Now().UnixMilli()}
			earlier.Applied += c.ahead
			path := filepath.Join(dir, backup.Retention{Prefix: "s1-n1-"}.Name(made))
			testenv.Must(t, os.WriteFile(path, earlier.Backup(made), 0o600))
			ctx, stop := context.WithTimeout(t.Context(), 90*time.Second)
			defer stop()
			cfg := backup.KeeperConfig{Dir: dir, Every: time.Minute, Keep: 1, Set: "s1", Node: "n1", Logger: zap.NewNop()}
			backup.NewKeeper(cfg, own.Source(time.Now().Add(time.Minute))).Run(ctx)
			if _, err := os.Stat(path); (err == nil) != c.kept {
				t.Errorf("%+v: the earlier file: %v", c, err)
			}
		})
	}
}
