package leaderconn

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type store string

func (store) Close() error { return nil }

func TestCallFindsLeader(t *testing.T) {
	code := func(c seqpb.RefusalCode, leader string) func() (*seqpb.Refusal, error) {
		return func() (*seqpb.Refusal, error) { return &seqpb.Refusal{Code: c, Leader: leader}, nil }
	}
	fails := func(err error) func() (*seqpb.Refusal, error) {
		return func() (*seqpb.Refusal, error) { return nil, err }
	}
	lost, down := errors.New("connection reset"), &status.NotSent{Err: errors.New("refused")}
	takes := func() (*seqpb.Refusal, error) { return nil, nil }
	follows := func(leader string) func() (*seqpb.Refusal, error) {
		return code(seqpb.RefusalCode_REFUSAL_NOT_LEADER, leader)
	}
	for name, c := range map[string]struct {
		repeatable bool
		says       map[string]func() (*seqpb.Refusal, error)
		asked      []string
		passing    bool
	}{
		"the first leads":              {says: map[string]func() (*seqpb.Refusal, error){"a": takes}, asked: []string{"a"}},
		"a follower names it":          {says: map[string]func() (*seqpb.Refusal, error){"a": follows("c"), "c": takes}, asked: []string{"a", "c"}},
		"the first is down":            {says: map[string]func() (*seqpb.Refusal, error){"a": fails(down), "b": takes}, asked: []string{"a", "b"}},
		"an answer is lost":            {says: map[string]func() (*seqpb.Refusal, error){"a": fails(lost)}, asked: []string{"a"}},
		"that does no harm":            {repeatable: true, says: map[string]func() (*seqpb.Refusal, error){"a": fails(lost), "b": takes}, asked: []string{"a", "b"}},
		"refused for good":             {says: map[string]func() (*seqpb.Refusal, error){"a": code(seqpb.RefusalCode_REFUSAL_INVALID, "")}, asked: []string{"a"}},
		"nobody leads":                 {says: map[string]func() (*seqpb.Refusal, error){"a": follows(""), "b": follows("")}, asked: []string{"a", "b"}, passing: true},
		"they send callers in circles": {says: map[string]func() (*seqpb.Refusal, error){"a": follows("b"), "b": follows("a")}, asked: []string{"a", "b", "a", "b", "b", "a", "b", "a"}, passing: true},
	} {
		t.Run(name, func(t *testing.T) {
			conns := New(func(addr string) (store, error) { return store(addr), nil })
			defer conns.Close()
			var asked []string
			err := conns.Once(t.Context(), []string{"a", "b"}, c.repeatable, func(_ context.Context, s store) (*seqpb.Refusal, error) {
				asked = append(asked, string(s))
				return c.says[string(s)]()
			})
			if !slices.Equal(asked, c.asked) || Retryable(err, c.repeatable) != c.passing {
				t.Errorf("asked %v, want %v; it ended with %v", asked, c.asked, err)
			}
		})
	}
}

func TestCallFailsWithoutSendingAfterClose(t *testing.T) {
	conns := New(func(addr string) (store, error) { return store(addr), nil })
	conns.Close()
	err := conns.Once(t.Context(), []string{"a"}, false, func(context.Context, store) (*seqpb.Refusal, error) { t.Error("it was"); return nil, nil })
	if status.CodeOf(err) != seqpb.Code_CODE_UNAVAILABLE {
		t.Error(err)
	}
}
