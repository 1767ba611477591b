package dispatch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// quietNode has one exact space whose counters never change. It cannot serve a read.
type quietNode struct{ Local }

func (quietNode) Spaces(*Request) ([]terms.Space, error) {
	return []terms.Space{{Name: "thread", Kind: terms.KindName, Exact: true}}, nil
}

func (quietNode) Watch(_ []terms.Key, _ uint32, stream keywatch.Subscriber) error {
	<-stream.Context.Done()
	return stream.Context.Err()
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
		synctest.Test(t, func(t *testing.T) {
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

func TestWatchWithItsOwnHeartbeatOutlastsAnElectionAndEndsWhenItsNodeIsCutOff(t *testing.T) {
	for _, silently := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			reach := func(ctx context.Context) error {
				at := time.Since(start)
				electing, cutOff := at > time.Second && at < 2200*time.Millisecond, at > time.Minute
				if cutOff && silently {
					<-ctx.Done()
				}
				if electing || cutOff {
					return errors.New("no leader")
				}
				return nil
			}
			p := New(Config{Local: quietNode{}, Remote: quietRemote{}, MaxKeys: 1, ReachLeader: reach})
			const period = 300 * time.Millisecond
			last := start
			err := watch(t.Context(), p, HTTP, WatchOptions{Heartbeat: period}, func() {
				if silence := time.Since(last); silence > period {
					t.Errorf("no heartbeat for %v", silence)
				}
				last = time.Now()
			})
			if took := time.Since(start); codeOf(err) != seqpb.Code_CODE_UNAVAILABLE || took != time.Minute+unreadyMax {
				t.Errorf("the watch ended after %v with %v", took, err)
			}
		})
	}
}
