package dispatch

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/keywatch"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// quietNode has one exact space whose counters never change.
type quietNode struct {
	Local
	cutOff *atomic.Bool
}

func (quietNode) Spaces(*Request) ([]terms.Space, error) {
	return []terms.Space{{Name: "thread", Kind: terms.KindName, Exact: true}}, nil
}

func (n quietNode) Current(r *Request) error {
	if n.cutOff.Load() {
		return status.Refusef(seqpb.Code_CODE_BUSY, "the stores did not answer")
	}
	r.Items[0].Finish(nil)
	return nil
}

func (quietNode) Watch(_ []terms.Key, _ uint32, stream keywatch.Subscriber) error {
	<-stream.Context().Done()
	return stream.Context().Err()
}

type quietRemote struct{ Remote }

func (quietRemote) Watch(ctx context.Context, _ []Item, _ func(*seqpb.KeyValues)) error {
	<-ctx.Done()
	return ctx.Err()
}

func watch(ctx context.Context, p *Pipeline, over Protocol, opts WatchOptions, sent func()) error {
	return p.Serve(Watch, CallerOf(ctx, over), func(r *Request) error {
		if err := r.SetKeys("thread", []string{"a"}); err != nil {
			return err
		}
		return r.Watch(opts, func(*seqpb.KeyValues) error { sent(); return nil })
	})
}

func TestWatchOutlastsBriefUnreadinessAndEndsIfItPersists(t *testing.T) {
	for _, over := range []Protocol{Frames, GRPC, HTTP} {
		testenv.Bubble(t, func(t *testing.T) {
			start := time.Now()
			p := New(Config{Local: quietNode{}, Remote: quietRemote{}, MaxKeys: 1, Ready: func() error {
				if at := time.Since(start); (at > time.Second && at < 2*time.Second) || at > time.Minute {
					return errors.New("not ready")
				}
				return nil
			}})
			err := watch(t.Context(), p, over, WatchOptions{}, func() {})
			if took := time.Since(start); codeOf(err) != seqpb.Code_CODE_UNAVAILABLE || took != time.Minute+unreadyMax {
				t.Errorf("%s: the watch ended after %v with %v", over, took, err)
			}
		})
	}
}

func TestWatchWithItsOwnHeartbeatEndsWhenAnExactSpaceCannotBeRead(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		var cutOff atomic.Bool
		time.AfterFunc(time.Second, func() { cutOff.Store(true) })
		p := New(Config{Local: quietNode{cutOff: &cutOff}, Remote: quietRemote{}, MaxKeys: 1})
		for _, want := range []int{4, 0} {
			heartbeats := 0
			err := watch(t.Context(), p, HTTP, WatchOptions{Heartbeat: 300 * time.Millisecond}, func() { heartbeats++ })
			if heartbeats != want || codeOf(err) != seqpb.Code_CODE_UNAVAILABLE {
				t.Errorf("the watch ended after %d heartbeats, not %d, with %v", heartbeats, want, err)
			}
		}
	})
}
