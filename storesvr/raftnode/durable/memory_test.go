package durable

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

func TestClosingMemoryStorageWaitsForScanInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := MemoryStorage()
		cut := st.Keys.Cut(disk.Filter{}, terms.Key{}, 1)
		began := time.Now()
		time.AfterFunc(time.Second, func() { cut.Read() })
		if err := st.Close(); err != nil || time.Since(began) < time.Second {
			t.Errorf("closed after %v with error %v, want to wait a second for the scan", time.Since(began), err)
		}
	})
}

func TestClosingMemoryStorageDetectsLeakedReadView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := MemoryStorage()
		st.Keys.Cut(disk.Filter{}, terms.Key{}, 1)
		defer func() {
			if recover() == nil {
				t.Error("a view that was never closed went unnoticed")
			}
		}()
		_ = st.Close()
	})
}
