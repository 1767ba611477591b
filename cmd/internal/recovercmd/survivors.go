package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/backupstream"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// survivorTimeout bounds a request to a store of another Set. Its metadata includes the deduplication cache,
// which can be large.
const survivorTimeout = 20 * time.Second

// survivors talks to the other Sets.
type survivors struct {
	dialer rpc.Dialer
	// directory has the addresses of the first Set according to the settings, if another Set is recovered.
	directory []string
	// leaders has the address at which each Set has answered.
	leaders map[string]string
	// wantLogin is set if a store has refused this node's credentials.
	wantLogin atomic.Bool
	// presumed stands in for the answers of running Sets in tests.
	presumed []*state.Meta
}

// survivor is the answer of a Set's leader.
type survivor struct {
	addr string
	meta *state.Meta
}

// ask returns the metadata of every other Set that a copy knows of, or that such a Set knows of.
func (s *survivors) ask(ctx context.Context, base *recovery.Copy, all []*recovery.Copy) []*state.Meta {
	found := slices.Clone(s.presumed)
	key := base.Meta.Users.Key
	for _, c := range all { // The base may be older than the first user.
		key = cmp.Or(key, c.Meta.Users.Key)
	}
	s.dialer.Token = func() string { return key }
	s.leaders = map[string]string{}
	unasked := slices.Clone(s.directory)
	known := map[string]bool{}
	learn := func(m *state.Meta) {
		for _, addr := range storesOutside(base.Set, m) {
			if !known[addr] {
				known[addr] = true
				unasked = append(unasked, addr)
			}
		}
	}
	for _, c := range all {
		learn(c.Meta)
	}
	for len(unasked) > 0 {
		answers := askAll(ctx, survivorTimeout, unasked, s.readMeta)
		unasked = nil
		for _, answer := range answers {
			g := &answer.meta.Genesis
			if g.ClusterID == base.ID() && g.Set != base.Set && s.leaders[g.Set] == "" {
				s.leaders[g.Set] = answer.addr
				found = append(found, answer.meta)
				learn(answer.meta)
			}
		}
	}
	return found
}

// storesOutside returns the store addresses that m has for all Sets but one.
func storesOutside(set string, m *state.Meta) (addrs []string) {
	if m.Genesis.Set != set {
		addrs = m.StoreAddresses()
	}
	for _, info := range m.Published.Sets {
		if info.Name != set {
			addrs = slices.Concat(addrs, info.Stores)
		}
	}
	return addrs
}

// readMeta reads the head of a backup, which only a leader serves, and which has all that it has committed.
func (s *survivors) readMeta(ctx context.Context, addr string) (_ *survivor, err error) {
	defer func() {
		if err != nil && status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED {
			s.wantLogin.Store(true)
		}
	}()
	conn, err := s.dialer.Admin(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	// A dead store must not cost the whole timeout.
	probe, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if _, err := conn.Status(probe, &seqpb.StatusRequest{Local: true}); err != nil {
		return nil, err
	}
	head, w := io.Pipe()
	defer head.Close()
	go func() {
		_, err := backupstream.Fetch(ctx, conn, &seqpb.BackupRequest{Transient: true}, w)
		w.CloseWithError(err) // A follower's refusal leaves the stream empty.
	}()
	summary, _, err := backup.ReadHead(head)
	return &survivor{addr, summary.Meta}, err
}

// deliver tells the Sets of the commits that the lost directory still owed them.
func (s *survivors) deliver(ctx context.Context, o *recovery.Ownership) error {
	for set, commits := range o.Pending {
		for _, c := range commits {
			if err := s.command(ctx, o.Meta.Genesis.ClusterID, set, c); err != nil {
				return fmt.Errorf("complete a migration chunk in Set %s: %w: nothing is lost: run the command again", set, err)
			}
		}
	}
	return nil
}

// abortUnserved returns the chunks that no target has served to their sources, which then need not close.
func (s *survivors) abortUnserved(ctx context.Context, o *recovery.Ownership) error {
	send := func(set string, c state.Command) error { return s.command(ctx, o.Meta.Genesis.ClusterID, set, c) }
	for _, chunk := range o.Unserved {
		if err := chunk.Abort(send); err != nil {
			return fmt.Errorf("%w: run the command again before you start this node, or Set %s will close",
				err, chunk.Source)
		}
	}
	return nil
}

// command commits a command of a migration in a surviving Set.
func (s *survivors) command(ctx context.Context, clusterID, set string, c state.Command) error {
	q := &seqpb.SetCommandRequest{ClusterId: clusterID, Set: set, Command: codec.EncodeCommand(nil, c)}
	conn, err := s.dialer.Sets(s.leaders[set])
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	reply, err := conn.Command(ctx, q)
	if err != nil {
		return err
	}
	if reply.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NONE {
		return &status.Refused{Refusal: reply.Refusal}
	}
	outcome, err := codec.DecodeReply(reply.Outcome)
	if err == nil && outcome.Refusal != state.OK {
		err = errors.New(outcome.Refusal.String())
	}
	return err
}
