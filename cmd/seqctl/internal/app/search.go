package app

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A call gets its whole timeout at one node, so seqctl first looks for a node that works. The search sends only
// read-only probes. It can therefore ask many nodes at once, without ever repeating a change.

const (
	// defaultPatience is the default of App.Patience.
	defaultPatience = 500 * time.Millisecond
	// nextNodes is how many nodes a search asks before it asks all. They reach beyond one hung Set, and mostly spare
	// a large cluster a handshake with every node.
	nextNodes = 6
)

// probe reports whether the node at addr can take a call.
type probe func(ctx context.Context, addr string) (works bool)

// searchMemory holds the results of a command's earlier searches, so that a hung node costs the command only one wait.
type searchMemory struct {
	// electionAwaited is set once a node has had the time of an election, and has found no leader.
	electionAwaited atomic.Bool

	mu sync.Mutex
	// silent has the addresses that a search has passed over because they did not answer.
	silent map[string]bool
	// reachedLeader has the leader that each address last reported.
	reachedLeader map[string]reachedLeader
}

func newSearchMemory() *searchMemory {
	return &searchMemory{silent: map[string]bool{}, reachedLeader: map[string]reachedLeader{}}
}

func (m *searchMemory) setSilent(addr string, silent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.silent[addr] = silent
}

// silentLast returns a copy of addrs in which the silent addresses follow all others.
func (m *searchMemory) silentLast(addrs []string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var others, silent []string
	for _, addr := range addrs {
		if m.silent[addr] {
			silent = append(silent, addr)
		} else {
			others = append(others, addr)
		}
	}
	return append(others, silent...)
}

// workingFirst returns addrs with a node that passes the probe at the front, and the nodes that hang at the end. It
// takes at most twice the patience, or five times if no node answers by then, however many addresses there are.
func (a *App) workingFirst(ctx context.Context, addrs []string, patience time.Duration, works probe) []string {
	if len(addrs) < 2 {
		return addrs
	}
	addrs = a.searched.silentLast(addrs)
	outcomes := search(ctx, addrs, patience, works)
	found := slices.Index(outcomes, passed)
	for i, addr := range addrs {
		// A node after the one that was found may only have had too little time.
		if outcomes[i] != unanswered || found < 0 || i < found {
			a.searched.setSilent(addr, outcomes[i] == unanswered)
		}
	}
	if found > 0 {
		addrs = slices.Concat(addrs[found:found+1], addrs[:found], addrs[found+1:])
	}
	return a.searched.silentLast(addrs)
}

func (a *App) patience() time.Duration { return cmp.Or(a.Patience, defaultPatience) }

// firstPatience is the patience of a search that chooses the command's cluster. It is as long as the timeout allows,
// so that a distant node does not lose the command to a near one of another cluster.
func (a *App) firstPatience() time.Duration { return min(a.patience(), a.Timeout/2) }

// outcome is the result of one probe.
type outcome int

const (
	unanswered outcome = iota
	failed
	passed
)

// search probes the addresses until one passes. It asks them in turn while they fail promptly, so a healthy cluster
// gets one probe. Once the patience is used up, it asks the next few addresses, and soon afterwards all. It ends
// after twice the patience, unless no node has answered at all. In that case there is no better place for the call,
// and the first node to pass gets it.
//
// Earlier addresses are preferred, because later ones may belong to another Set. A node that passes therefore
// waits for the earlier nodes that were asked together with it.
func search(ctx context.Context, addrs []string, patience time.Duration, works probe) []outcome {
	ctx, cancel := context.WithTimeout(ctx, 5*patience)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	type answer struct {
		index int
		works bool
	}
	answers := make(chan answer, len(addrs))
	asked := 0
	askUpTo := func(count int) {
		for ; asked < min(count, len(addrs)); asked++ {
			index := asked
			probes.Go(func() { answers <- answer{index, works(ctx, addrs[index])} })
		}
	}
	outcomes := make([]outcome, len(addrs))
	overdue := 0 // The addresses before this index have had the whole patience.
	began, returned := time.Now(), 0
	impatient, widen, late := time.After(patience), time.After(patience*3/2), time.After(2*patience)
	askUpTo(1)
	for {
		select {
		case <-impatient:
			overdue = asked
			askUpTo(asked + nextNodes)
		case <-widen:
			if !slices.Contains(outcomes, passed) {
				askUpTo(len(addrs))
			}
		case <-late:
			if slices.Max(outcomes) != unanswered {
				return outcomes
			}
			overdue = len(addrs)
		case r := <-answers:
			returned++
			if r.works {
				outcomes[r.index] = passed
			} else if time.Since(began) < 2*patience && !expired(ctx) { // A later failure is a timeout.
				outcomes[r.index] = failed
			}
		case <-ctx.Done():
			return outcomes
		}
		found := slices.Index(outcomes, passed)
		switch {
		case found >= 0 && !slices.Contains(outcomes[min(overdue, found):found], unanswered):
			return outcomes
		case returned == len(addrs):
			return outcomes
		case !slices.Contains(outcomes[:asked], unanswered):
			askUpTo(asked + 1)
		}
	}
}

// expired reports whether ctx has ended or is about to. An RPC can time out just before its context does.
func expired(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return ctx.Err() != nil || (limited && time.Until(deadline) < 5*time.Millisecond)
}

// servesRoutes is the probe for the SDK, which needs only a route table from its first node.
func (a *App) servesRoutes(ctx context.Context, addr string) bool {
	_, err := rpc.Ask(ctx, a.Dialer.Seq, addr, (*rpc.SeqConn).GetRoutes, &seqpb.RoutesRequest{})
	return err == nil || isDenied(err)
}

// isDenied reports whether a node has rejected the login. That ends a search: the call itself will report it, and
// the other nodes need not count a failed login as well.
func isDenied(err error) bool { return status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED }
