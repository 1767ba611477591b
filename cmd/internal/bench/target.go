package bench

import (
	"context"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type target interface {
	keys() *keyset
	// caller returns a client for use by one goroutine.
	caller() caller
	// bulk returns a client for key setup, for use by one goroutine. It accepts up to bulkKeys keys
	// per call.
	bulk() caller
	// current reads the last issued numbers of up to bulkKeys keys.
	current(ctx context.Context, keys []int, into []uint64) error
	close() error
}

const bulkKeys = 1000

// caller is one goroutine's client. Its alloc method allocates one number per key, in a single
// request.
type caller interface {
	alloc(keys []int, into []number)
}

type number struct {
	seq uint64
	// gap is set if the reply declared a gap before seq.
	gap bool
	// err is set if the allocation failed. If unknown is also set, a number may have been issued
	// anyway.
	err     error
	unknown bool
}

func fail(into []number, err error, unknown bool) {
	for i := range into {
		into[i] = number{err: err, unknown: unknown}
	}
}

func openTarget(ctx context.Context, c *config) (target, error) {
	switch c.target {
	case targetNative:
		return openNative(ctx, c)
	case targetGRPC:
		return openGRPC(ctx, c)
	case targetRedis:
		return openRedis(ctx, c)
	case targetHTTP:
		return openHTTP(ctx, c)
	}
	return openInproc(ctx, c)
}

// unknownOutcome reports whether the server may have executed a call that returned an error.
func unknownOutcome(err error) bool { return status.CodeOf(err) == seqpb.Code_CODE_UNKNOWN_RESULT }

func dialSDK(ctx context.Context, c *config, opts ...client.Option) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	opts = append(opts, client.WithBudget(c.timeout), client.WithToken(c.token))
	if c.tls != nil {
		opts = append(opts, client.WithTLS(c.tls))
	}
	cl, err := client.Dial(ctx, c.servers, opts...)
	if err != nil {
		return nil, fmt.Errorf("no seqsvr answered at %s: %s: start one with \"seqsvr dev\" or pass --server", strings.Join(c.servers, ", "), oneLine(err))
	}
	return cl, nil
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

func kindOfSpace(cl *client.Client, c *config, ks *keyset) error {
	space, ok := cl.Routes().Space(c.space)
	if !ok {
		return cli.Usagef("there is no space %q: the cluster has %s", c.space, strings.Join(terms.LiveNames(cl.Routes().Spaces), ", "))
	}
	return checkKeyRange(space, c, ks)
}

func checkKeyRange(space terms.Space, c *config, ks *keyset) error {
	ks.names = space.Kind == terms.KindName
	if last := ks.uid(c.keys - 1); !ks.names && last > space.MaxUID {
		return cli.Usagef("--first-key %d --keys %d: the last key is above %d, the largest of space %s: lower --first-key, --keys or --spread", c.firstKey, c.keys, space.MaxUID, space.Name)
	}
	return nil
}

func sdkCurrent(ctx context.Context, cl *client.Client, key func(int) client.Key, keys []int, into []uint64) error {
	asked := make([]client.Key, len(keys))
	for i, k := range keys {
		asked[i] = key(k)
	}
	readings, err := cl.CurrentMany(ctx, asked)
	if err != nil {
		return err
	}
	for i, r := range readings {
		into[i] = uint64(r.Current)
	}
	return nil
}
