package offsite

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestALongUploadLogsItsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, err := os.CreateTemp(t.TempDir(), "")
		testenv.Must(t, err)
		defer f.Close()
		testenv.Must(t, f.Truncate(400))
		core, logs := observer.New(zap.InfoLevel)
		r := &progress{File: f, log: zap.New(core), logged: time.Now()}
		for range 4 {
			_, err := r.Read(make([]byte, 100))
			testenv.Must(t, err)
			time.Sleep(progressEvery / 2)
		}
		if logs.Len() != 1 || logs.FilterField(zap.Int64("sent", 200)).Len() != 1 {
			t.Errorf("the log has %v", logs.All())
		}
	})
}
