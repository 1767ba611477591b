package notify

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignalWakesOnlyGoroutinesAlreadyWaiting(t *testing.T) {
	s := NewSignal()
	a, b := s.Wait(), s.Wait()
	s.Give()
	<-a
	<-b
	select {
	case <-s.Wait():
		t.Error("one who waits afterwards was woken too")
	default:
	}
}

func TestInFlightCloseRejectsNewCallsAndWaitsForActiveCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewInFlight()
		if !g.Enter() {
			t.Fatal("an open counter refused")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if g.Close(ctx) {
			t.Error("it did not wait")
		}
		if g.Enter() {
			t.Error("a closed counter let somebody in")
		}
		g.Leave()
		for range 50 { // repeat, because select chooses randomly among ready cases
			if !g.Close(t.Context()) || !g.Close(ctx) {
				t.Fatal("nobody is inside any more")
			}
		}
	})
}

func TestOnlyFirstRecordedErrorIsKept(t *testing.T) {
	f, first := NewFailure(), errors.New("first")
	if f.Err() != nil {
		t.Error("it is set already")
	}
	f.Set(first)
	f.Set(errors.New("second"))
	<-f.Done()
	if f.Err() != first {
		t.Errorf("it is %v", f.Err())
	}
}

func TestPauseReturnsWhenContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if !Pause(ctx, time.Millisecond) {
			t.Error("a short pause was cut off")
		}
		if Pause(ctx, time.Hour) {
			t.Error("a pause outlived its context")
		}
	})
}
