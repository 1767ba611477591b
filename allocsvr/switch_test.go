package allocsvr

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The client has learned of the switch before the owner, and the reply to its first attempt is lost.
func TestRetryWithFreshIDSkipsNoNumberWhileOwnerLearnsOfSwitch(t *testing.T) {
	inRig(t, storetest.Config{Auto: true, TTL: time.Minute}, func(r *rig) {
		t := r.t
		r.store.Apply(state.SetVersion{Version: state.MaxVersion})
		owner := r.boot("a1")
		owner.wantNext(t, uid(1), 1)
		owner.net.Cut(true)
		owner.net.Break()
		settle()
		r.store.Apply(state.SetExact{Space: "uid", Exact: true, NowMS: time.Now().UnixMilli()})
		attempt := func() issue.Ask {
			asks := []issue.Ask{{Key: uid(1), N: 1, ID: &[requestIDBytes]byte{1}, FreshID: true}}
			owner.Local().AllocEach(context.Background(), asks, time.Second)
			return asks[0]
		}
		attempt()

		owner.net.Cut(false)
		owner.net.Break()
		time.Sleep(20 * time.Second)
		if retry := attempt(); retry.Err != nil || retry.First != 2 {
			t.Fatalf("the retry got %d, %v; want 2", retry.First, retry.Err)
		}
		owner.wantNext(t, uid(1), 3)
	})
}

// The owner and its stores know only the first two of three switches, and the client knows all.
func TestFreshIDIsNotServedFromMemoryJustAfterASwitchToOrdinary(t *testing.T) {
	inRig(t, storetest.Config{Auto: true, TTL: time.Minute}, func(r *rig) {
		t := r.t
		r.store.Apply(state.SetVersion{Version: state.MaxVersion})
		r.store.Apply(state.SetExact{Space: "uid", Exact: true, NowMS: time.Now().UnixMilli()})
		r.store.Apply(state.SetExact{Space: "uid", Exact: false, NowMS: time.Now().UnixMilli()})
		owner := r.boot("a1")
		owner.wantNext(t, uid(1), 1)

		asks := []issue.Ask{{Key: uid(1), N: 1, ID: &[requestIDBytes]byte{1}, FreshID: true}}
		owner.Local().AllocEach(context.Background(), asks, time.Second)
		if asks[0].Err == nil {
			t.Fatalf("got %d, which a retry would not find", asks[0].First)
		}
		owner.wantNext(t, uid(1), 2)
	})
}

// Two copies of a request overlap, and the space becomes exact at any moment between their steps.
func TestConcurrentCopiesGetOneNumberDuringASwitch(t *testing.T) {
	const delay = 10 * time.Millisecond
	for switchAt := time.Millisecond; switchAt < 5*delay; switchAt += 3 * time.Millisecond {
		inRig(t, storetest.Config{Auto: true, TTL: time.Minute}, func(r *rig) {
			t := r.t
			setExact := func(exact bool) {
				r.store.Apply(state.SetExact{Space: "uid", Exact: exact, NowMS: time.Now().UnixMilli()})
			}
			r.store.Apply(state.SetVersion{Version: state.MaxVersion})
			setExact(true)
			setExact(false)
			owner := r.boot("a1")
			owner.wantNext(t, uid(1), 1)
			owner.net.SetDelay(delay)

			var copies sync.WaitGroup
			for _, startAt := range []time.Duration{0, delay / 2} {
				copies.Go(func() {
					time.Sleep(startAt)
					asks := []issue.Ask{{Key: uid(1), N: 1, ID: &[requestIDBytes]byte{1}}}
					owner.Local().AllocEach(context.Background(), asks, time.Second)
					if asks[0].Err != nil || asks[0].First != 2 {
						t.Errorf("switch after %v: got %d, %v; want 2", switchAt, asks[0].First, asks[0].Err)
					}
				})
			}
			time.Sleep(switchAt)
			setExact(true)
			copies.Wait()
		})
	}
}
