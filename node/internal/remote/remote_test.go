package remote_test

import (
	"context"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/node/internal/remote"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestCallsAreRetryableWhileTheForwardingClientLacksTheirSpace(t *testing.T) {
	ctx := t.Context()
	cl, err := client.Dial(ctx, cluster.StartFor(t, cluster.Options{}).Addrs())
	testenv.Must(t, err)
	defer cl.Close()
	sdk := remote.SDK(func(context.Context) (*client.Client, error) { return cl, nil })

	item := dispatch.Item{Space: &terms.Space{ID: 3, Name: "inbox", Kind: terms.KindName}, Name: []byte("alice"), N: 1, To: 5}
	items := []*dispatch.Item{&item}
	for name, err := range map[string]error{
		"alloc":   sdk.Alloc(ctx, items),
		"current": sdk.Current(ctx, items),
		"advance": sdk.Advance(ctx, items),
		"gaps":    sdk.Gaps(ctx, items),
		"watch":   sdk.Watch(ctx, []dispatch.Item{item}, func(*seqpb.KeyValues) {}),
	} {
		if err == nil || dispatch.ForwardedFailure(err).Code != seqpb.Code_CODE_UNAVAILABLE {
			t.Errorf("%s: %v, want UNAVAILABLE", name, err)
		}
	}
}
