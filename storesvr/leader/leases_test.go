package leader

import (
	"testing"
	"time"
)

func TestSessionIsConsideredUnresponsiveWhenHeartbeatsAreOverdue(t *testing.T) {
	const beat = 400 * time.Millisecond
	p := newLiveness(beat)
	now := time.Hour
	p.heard(1, now)
	if p.silent(1, now+2*beat-1) || !p.silent(1, now+2*beat) {
		t.Error("not silent after exactly two intervals")
	}
	p.heard(1, now-beat) // an older heartbeat that is processed late
	if p.silent(1, now+2*beat-1) {
		t.Error("an older heartbeat made it silent")
	}
	p.heard(1, now+3*beat)
	if p.silent(1, now+4*beat) {
		t.Error("silent although it was heard of again")
	}
	p.suspect(1, now+4*beat)
	p.heard(1, now+4*beat-1)
	if !p.silent(1, now+4*beat) {
		t.Error("not silent although another process speaks for its node")
	}
	p.heard(1, now+4*beat+1)
	if p.silent(1, now+4*beat+1) {
		t.Error("suspected although it was heard of since")
	}
	p.suspect(1, now+5*beat)
	p.reset(now + time.Hour)
	if p.silent(1, now+time.Hour+beat) {
		t.Error("silent while the leader was held up")
	}
	p.forget(1)
	if !p.silent(1, now+time.Hour) {
		t.Error("one that was never heard of is not silent")
	}
}
