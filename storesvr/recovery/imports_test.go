package recovery

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestImportTakesTheBackupsOfOneClusterThatNoLaterOneContinues(t *testing.T) {
	server, s := servers.StartMemoryBucket(t), backuptest.New("prod", "a")
	continued, beforeRecovery := upload(server, s, 1), upload(server, s, 2)
	s.Genesis.BootstrapID = status.Successor(s.Genesis.BootstrapID, start)
	newest := upload(server, s, 3)
	read := func(name string) (names []string, hour time.Duration, err error) {
		survey := &Survey{Notes: io.Discard}
		testenv.Must(t, survey.AddNamed(t.Context(), []string{name}))
		load, asOf, err := survey.ReadForImport(t.Context(), "")
		return loaded(&Plan{Load: load}), asOf.Sub(start) / time.Hour, err
	}
	if names, hour, err := read(server.URL); err != nil || hour != 3 || !slices.Equal(names, []string{newest, beforeRecovery}) {
		t.Errorf("the folder gives %q as of hour %d: %v", names, hour, err)
	}
	upload(server, backuptest.New("prod", "b"), 4)
	if names, hour, err := read(inBucket(server, continued)); err != nil || hour != 1 || len(names) != 3 {
		t.Errorf("the oldest file gives %q as of hour %d: %v", names, hour, err)
	}
	if _, _, err := read(server.URL); !strings.Contains(fmt.Sprint(err), "several clusters") {
		t.Error(err)
	}
}
