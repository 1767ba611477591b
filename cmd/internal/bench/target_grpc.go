package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// grpcTarget sends gRPC requests directly to one node. It uses the SDK only to find that node's
// keys and to read counters.
type grpcTarget struct {
	ks      *keyset
	space   string
	sdk     *client.Client
	conn    *rpc.SeqConn
	timeout time.Duration
	token   string
}

func openGRPC(ctx context.Context, c *config) (_ target, err error) {
	p := &grpcTarget{ks: newKeyset(c), space: c.space, timeout: c.timeout, token: c.token}
	if p.sdk, err = dialSDK(ctx, c); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			p.sdk.Close()
		}
	}()
	if err = kindOfSpace(p.sdk, c, p.ks); err != nil {
		return nil, err
	}
	if err = p.choose(c); err != nil {
		return nil, err
	}
	if p.conn, err = (rpc.Dialer{TLS: c.tls}).Seq(c.servers[0]); err != nil {
		return nil, fmt.Errorf("%w: check --server", err)
	}
	return p, nil
}

const (
	// foreignKeysMax is how many keys of other nodes the benchmark skips before it stops searching
	// for keys that the target node owns.
	foreignKeysMax = 1 << 20
	nameNumberMax  = 1 << 62
)

func (p *grpcTarget) choose(c *config) error {
	t := p.sdk.Routes()
	space, _ := t.Space(c.space)
	last := uint64(nameNumberMax)
	if !p.ks.names {
		last = space.MaxUID
	}
	owners := map[string]bool{}
	chosen := []uint64{}
	probe := &keyset{first: p.ks.first, spread: p.ks.spread, names: p.ks.names}
	for i, lookups := 0, 0; len(chosen) < c.keys; i, lookups = i+1, lookups+1 {
		if lookups >= c.keys+foreignKeysMax || probe.uid(i) > last {
			return fmt.Errorf("the node at %s owns %d of the keys %d to %d, %d are wanted: name one of %s in --server, or use fewer --keys",
				c.servers[0], len(chosen), c.firstKey, probe.uid(i), c.keys, strings.Join(slices.Sorted(maps.Keys(owners)), ", "))
		}
		id, err := idOf(space, probe, i)
		if err != nil {
			return err
		}
		r, err := t.Lookup(id)
		owned := err == nil && r.Owned()
		if owned {
			owners[r.Owner.Addr] = true
		}
		switch {
		case owned && r.Owner.Addr == c.servers[0]:
			chosen = append(chosen, probe.uid(i))
		case !p.ks.names && p.ks.spread <= 1:
			// Skip the rest of this block of uids, which all belong to the same node.
			i += int(terms.BlockSize - 1 - probe.uid(i)%terms.BlockSize)
		}
	}
	p.ks.chosen = chosen
	return nil
}

func idOf(space terms.Space, ks *keyset, i int) (terms.Key, error) {
	if ks.names {
		return space.NameKey(ks.text(i))
	}
	return space.UID(ks.uid(i))
}

func (p *grpcTarget) keys() *keyset  { return p.ks }
func (p *grpcTarget) caller() caller { return &grpcCaller{p: p} }
func (p *grpcTarget) bulk() caller   { return &grpcCaller{p: p} }

func (p *grpcTarget) current(ctx context.Context, keys []int, into []uint64) error {
	return sdkCurrent(ctx, p.sdk, func(i int) client.Key { return client.In(p.space, p.ks.text(i)) }, keys, into)
}

func (p *grpcTarget) close() error { return errors.Join(p.conn.Close(), p.sdk.Close()) }

type grpcCaller struct {
	p *grpcTarget
	requester
}

func (a *grpcCaller) alloc(keys []int, into []number) {
	ctx, cancel := context.WithTimeout(access.WithToken(context.Background(), a.p.token), a.p.timeout)
	defer cancel()
	rep, err := a.p.conn.Alloc(ctx, a.request(a.p.space, a.p.ks, keys))
	if err != nil {
		fail(into, err, unknownOutcome(err))
		return
	}
	readReply(rep, into)
}

// requester builds one caller's requests, reusing their memory.
type requester struct{ req seqpb.AllocRequest }

func (r *requester) request(space string, ks *keyset, keys []int) *seqpb.AllocRequest {
	r.req.Space, r.req.Uids, r.req.Names = space, r.req.Uids[:0], r.req.Names[:0]
	for _, k := range keys {
		if ks.names {
			r.req.Names = append(r.req.Names, ks.text(k))
		} else {
			r.req.Uids = append(r.req.Uids, ks.uid(k))
		}
	}
	return &r.req
}

var errShortReply = errors.New("the reply does not answer every key")

func readReply(rep *seqpb.AllocReply, into []number) {
	if len(rep.First) != len(into) {
		fail(into, errShortReply, true)
		return
	}
	for i, first := range rep.First {
		into[i] = number{seq: first}
	}
	for _, f := range rep.Failures {
		if int(f.Index) < len(into) {
			into[f.Index] = number{err: &status.Failure{Code: f.Code, Message: f.Message}, unknown: f.Code == seqpb.Code_CODE_UNKNOWN_RESULT}
		}
	}
	for _, d := range rep.Discontinuities {
		if int(d.Index) < len(into) {
			into[d.Index].gap = true
		}
	}
}
