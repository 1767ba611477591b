package msglog

import (
	"context"
	"errors"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestGateLimitsItsHoldersAndIsForgottenWhenIdle(t *testing.T) {
	key := gateKey{name: t.Name()}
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
		t.Fatalf("entering a full gate: got %v", err)
	}
	second()
	third()
	gates.Lock()
	defer gates.Unlock()
	if gates.byKey[key] != nil {
		t.Error("the gate outlives its users")
	}
}
