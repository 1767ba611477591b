package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

const (
	// askTimeout bounds the wait for stores that are presumed dead.
	askTimeout     = 2 * time.Second
	multiSetRemedy = `use newer data, or follow "A Set's data predates a migration" in docs/operate/recovery-exceptions.md`
)

// dialer returns one with the node's certificate, and without a token.
func (r *recovering) dialer() (rpc.Dialer, error) {
	own, err := r.Alloc.Security.Open(r.Alloc.Cluster, r.Alloc.Node, zap.NewNop())
	if err != nil || own == nil {
		return rpc.Dialer{}, err
	}
	return rpc.Dialer{TLS: own.ToNodes()}, nil
}

// checkCluster refuses the recovery if it would leave two Raft groups serving the same keys, or
// lose the data of a running member. It asks the given stores and the configured ones.
func (r *recovering) checkCluster(ctx context.Context, out io.Writer, p *recovery.Plan) error {
	m := p.Settings()
	dialer, err := r.dialer()
	if err != nil {
		return err
	}
	dialer.Token = func() string { return m.Users.Key }
	if err := r.checkMembers(ctx, out, dialer, m, storeAddresses(p)); err != nil {
		return err
	}
	if recovery.Migrating(m) {
		return fmt.Errorf("keys were being moved when this data was written, so it cannot tell who owns them: %s", multiSetRemedy)
	}
	if m.Directory != nil {
		fmt.Fprintf(out, "assuming that the cluster has no Sets but %s; any other that owns keys closes this one when it makes contact\n", brief.Names(setNames(m)))
	}
	if p.Ownership != nil { // The ranges are those that the other Sets have just reported.
		return nil
	}
	if err := checkOtherSets(ctx, out, dialer, m); err != nil {
		return err
	}
	return checkOwnRanges(ctx, dialer, m)
}

// checkOtherSets checks the key ranges of all other Sets at once, because each that is down takes askTimeout.
func checkOtherSets(ctx context.Context, out io.Writer, dialer rpc.Dialer, m *state.Meta) error {
	others := slices.DeleteFunc(slices.Clone(m.Published.Sets), func(s sets.SetInfo) bool { return s.Name == m.Genesis.Set })
	heard, failures := make([]bool, len(others)), make([]error, len(others))
	var asked sync.WaitGroup
	for i, info := range others {
		asked.Go(func() { heard[i], failures[i] = checkRanges(ctx, dialer, m, info) })
	}
	asked.Wait()
	var silent []string
	for i, info := range others {
		if failures[i] != nil {
			return failures[i]
		}
		if !heard[i] {
			silent = append(silent, info.Name)
		}
	}
	if len(silent) == 1 {
		fmt.Fprintf(out, "assuming that no keys were moved to or from Set %s since, which does not answer\n", silent[0])
	} else if len(silent) > 1 {
		fmt.Fprintf(out, "assuming that no keys were moved since to or from the Sets that do not answer: %s\n", brief.Names(silent))
	}
	return nil
}

// checkOwnRanges fails if the directory assigns other keys to this Set than its data does. That
// finds a migration to a Set that the data does not know. If the data has the record of a migration,
// more chunks may have followed, so the directory must answer.
func checkOwnRanges(ctx context.Context, dialer rpc.Dialer, m *state.Meta) error {
	if m.Directory != nil {
		return nil
	}
	home, _ := m.Published.Info(m.Published.Home) // without stores if the Set was never registered
	replies := askAll(ctx, home.Stores, func(ctx context.Context, addr string) (*seqpb.DirectoryReply, error) {
		conn, err := dialer.Sets(addr)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return conn.Directory(ctx, &seqpb.DirectoryRequest{MaxVersion: state.MaxVersion, Cluster: m.Genesis.Cluster, ClusterId: m.Genesis.ClusterID})
	})
	confirmed := false
	for _, reply := range replies {
		p, err := codec.DecodePublished(reply.Published)
		if err != nil || p.Map.Version < m.Published.Map.Version {
			continue
		}
		same := slices.Equal(sets.Normal(p.Map.Owned(m.Genesis.Set)), sets.Normal(m.Ranges))
		if !same && p.Map.Version > m.Published.Map.Version {
			return fmt.Errorf("keys were moved to or from Set %s since this data was written: %s", m.Genesis.Set, multiSetRemedy)
		}
		confirmed = confirmed || same
	}
	if !confirmed && len(m.Out)+len(m.In) > 0 {
		return fmt.Errorf("this data was written during or just after a migration, and the directory does not confirm its key ranges: restore contact with the first Set, %s", multiSetRemedy)
	}
	return nil
}

func setNames(m *state.Meta) (names []string) {
	for _, info := range m.Published.Sets {
		names = append(names, info.Name)
	}
	return names
}

func storeAddresses(p *recovery.Plan) (addrs []string) {
	for _, c := range p.Visible {
		if p.Owns(c) && c.Set == p.Base.Set {
			addrs = append(addrs, c.Meta.StoreAddresses()...)
		}
	}
	return addrs
}

// checkMembers fails if another member runs the Set, or is up and has data. A store without a leader
// has not applied the end of its log, so nothing that it reports could prove its data to be older.
func (r *recovering) checkMembers(ctx context.Context, out io.Writer, dialer rpc.Dialer, m *state.Meta, stores []string) error {
	addrs := slices.Concat(r.Alloc.Stores, stores)
	slices.Sort(addrs)
	var running []string
	for _, reply := range askAll(ctx, slices.Compact(addrs), func(ctx context.Context, addr string) (*seqpb.FoundingReply, error) {
		conn, err := dialer.Store(addr)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		return conn.Founding(ctx, &seqpb.FoundingRequest{})
	}) {
		switch {
		case reply.Set == "" && reply.HasLog: // It has restarted, and cannot apply its log without a leader.
			running = append(running, reply.Node)
		case reply.Set != m.Genesis.Set:
		case reply.Members != nil && reply.ClusterId != m.Genesis.ClusterID:
			return fmt.Errorf("%s leads a Set %s that was bootstrapped again: nothing was changed: stop its nodes and move their data aside, and then repeat this command", reply.Node, reply.Set)
		case reply.Members != nil, status.Supersedes(reply.Founding, m.Genesis.BootstrapID):
			return fmt.Errorf("%s still runs Set %s, so nothing was recovered: start this node with seqsvr run, on an empty directory if its data is lost or refused", reply.Node, reply.Set)
		default:
			running = append(running, reply.Node)
		}
	}
	slices.Sort(running)
	for _, node := range slices.Compact(running) {
		if !r.exclude.Has(node) {
			return fmt.Errorf("%[1]s is running, and may have newer data of Set %[2]s: nothing was changed: stop %[1]s, save its data with "+
				"seqctl backup %[1]s.seqbackup --data DIR, and repeat this command with --backup %[1]s.seqbackup; or give that data up with %[3]s",
				node, m.Genesis.Set, recovery.Flag(node))
		}
		fmt.Fprintf(out, "leaving out %s: numbers that only it has can repeat\n", node)
	}
	return nil
}

// checkRanges fails if another Set's key ranges have changed since the data being recovered was
// written. It reports whether the Set has answered.
func checkRanges(ctx context.Context, dialer rpc.Dialer, m *state.Meta, info sets.SetInfo) (heard bool, err error) {
	replies := askAll(ctx, info.Stores, func(ctx context.Context, addr string) (*seqpb.StatusReply, error) {
		return dialer.Status(ctx, addr, &seqpb.StatusRequest{Local: true})
	})
	want := sets.Texts(sets.Normal(m.Published.Map.Owned(info.Name)), m.Spaces())
	for _, reply := range replies {
		if reply.ClusterId != m.Genesis.ClusterID || len(reply.Sets) == 0 || reply.Sets[0].Name != info.Name {
			continue
		}
		// A status leaves out the dropped spaces, and only one side may know of a drop.
		dropped := slices.Concat(reply.Sets[0].DroppedSpaces, terms.DroppedNames(m.Spaces()))
		if heard = true; !slices.Equal(withoutSpaces(reply.Sets[0].Ranges, dropped), withoutSpaces(want, dropped)) {
			return true, fmt.Errorf("set %s owns other keys than when this data was written: %s", info.Name, multiSetRemedy)
		}
	}
	return heard, nil
}

// withoutSpaces filters ranges of the form SPACE:LO-HI.
func withoutSpaces(ranges, spaces []string) []string {
	return slices.DeleteFunc(slices.Clone(ranges), func(text string) bool {
		space, _, _ := strings.Cut(text, ":")
		return slices.Contains(spaces, space)
	})
}

func askAll[R any](ctx context.Context, addrs []string, ask func(context.Context, string) (*R, error)) []*R {
	return askWithin(ctx, askTimeout, addrs, ask)
}

func askWithin[R any](
	ctx context.Context, timeout time.Duration, addrs []string, ask func(context.Context, string) (*R, error),
) []*R {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	replies := make([]*R, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			if reply, err := ask(ctx, addr); err == nil {
				replies[i] = reply
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(replies, func(r *R) bool { return r == nil })
}
