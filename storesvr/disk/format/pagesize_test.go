package format

import (
	"path/filepath"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestNewFilesHaveSmallPagesOnEveryKernel(t *testing.T) {
	// bbolt takes the kernel's page size unless the options name one.
	o := BoltOptions()
	db, err := OpenBolt(filepath.Join(t.TempDir(), "db"), o)
	testenv.Must(t, err)
	defer db.Close()
	if o.PageSize != 4096 || db.Info().PageSize != 4096 {
		t.Errorf("the options have %d, and the file %d", o.PageSize, db.Info().PageSize)
	}
}
