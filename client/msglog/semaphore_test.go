package msglog

import (
	"context"
	"errors"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestSemaphoreLimitsItsHoldersAndIsForgottenWhenIdle(t *testing.T) {
	key := semaphoreKey{name: t.Name()}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	_, first, err := enter(t.Context(), key, 2)
	testenv.Must(t, err)
	_, second, err := enter(t.Context(), key, 2)
	testenv.Must(t, err)
	first()
	first()
	_, third, err := enter(t.Context(), key, 2)
	testenv.Must(t, err)
	if _, _, err := enter(cancelled, key, 2); !errors.Is(err, context.Canceled) {
		t.Fatalf("entering a full semaphore: got %v", err)
	}
	second()
	third()
	semaphores.Lock()
	defer semaphores.Unlock()
	if semaphores.byKey[key] != nil {
		t.Error("the semaphore outlives its users")
	}
}
