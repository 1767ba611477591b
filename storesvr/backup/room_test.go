package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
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
