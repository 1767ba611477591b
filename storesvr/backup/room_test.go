package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var errNoRoom = errors.New("no room")

func TestBackupStopsBeforeItOutgrowsItsRoom(t *testing.T) {
	const room = 5*roomStep + roomStep/2
	var file bytes.Buffer
	w := &roomWriter{w: &file, check: func(more uint64) error {
		if uint64(file.Len())+more > room {
			return errNoRoom
		}
		return nil
	}}
	var err error
	for piece := make([]byte, roomStep/8); err == nil && file.Len() <= room; {
		_, err = w.Write(piece)
	}
	if !errors.Is(err, errNoRoom) || file.Len() != 5*roomStep {
		t.Errorf("%v after %d bytes", err, file.Len())
	}
}

func TestSkippedOrInterruptedBackupLeavesNoFile(t *testing.T) {
	dir, from, room := t.TempDir(), &source{}, errNoRoom
	k := NewKeeper(KeeperConfig{
		Dir: dir, Every: time.Hour, Keep: 3, Set: "s1", Node: "n1", Logger: zap.NewNop(), CheckRoom: func(uint64) error { return room },
	}, from)
	const others = ".s1-n2-20270105T100000Z.seqbackup-1"
	for _, name := range []string{files.TempPrefix(k.policy().Name(time.Now())) + "1", others} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	from.fails.Store(true) // The store must not even be asked for a snapshot.
	err := k.write(t.Context())
	if left, _ := os.ReadDir(dir); !errors.Is(err, errNoRoom) || len(left) != 1 || left[0].Name() != others {
		t.Errorf("without room: %v, and the files %v", err, left)
	}
	from.fails.Store(false)
	room = nil
	if err := k.write(t.Context()); err != nil || len(k.files()) != 1 {
		t.Errorf("with room: %v, and the backups %v", err, k.files())
	}
}

func TestOldBackupsGiveWayToTheStoreButTheNewestStays(t *testing.T) {
	for name, c := range map[string]struct {
		// fit is how many files the disk has room for.
		fit, want int
		damaged   bool
	}{
		"enough room":             {fit: 9, want: 4},
		"a tight disk":            {fit: 3, want: 2},
		"a full disk":             {fit: 0, want: 1},
		"a damaged newest backup": {fit: 0, want: 4, damaged: true},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			var fit atomic.Int64
			fit.Store(9)
			k := NewKeeper(KeeperConfig{
				Dir: dir, Every: time.Hour, Keep: 5, Set: "s1", Node: "n1", Logger: zap.NewNop(),
				CheckRoom: func(uint64) error {
					if entries, _ := os.ReadDir(dir); int64(len(entries)) > fit.Load() {
						return errNoRoom
					}
					return nil
				},
			}, &source{})
			go k.Run(t.Context())
			synctest.Sleep(3*time.Hour + time.Minute)
			before := k.files()
			foreign := filepath.Join(dir, "s1-n2-20000101T000000Z.seqbackup")
			testenv.Must(t, os.WriteFile(foreign, nil, 0o600))
			if c.damaged { // Its head stays valid.
				newest := filepath.Join(dir, before[len(before)-1])
				whole, err := os.ReadFile(newest)
				testenv.Must(t, errors.Join(err, os.Truncate(newest, int64(len(whole)-1))))
			}
			fit.Store(int64(c.fit))
			synctest.Sleep(2 * coveragePoll) // long before the next backup
			if _, err := os.Stat(foreign); err != nil || len(before) != 4 || !slices.Equal(k.files(), before[4-c.want:]) {
				t.Errorf("%s: %q are left of %q, and another store's file: %v", name, k.files(), before, err)
			}
		})
	}
}
