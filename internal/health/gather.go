package health

import (
	"context"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
)

// Ask sends a status request to the store at addr. Its reply may name a leader only if it is that leader's own view.
type Ask func(ctx context.Context, addr string) (*seqpb.StatusReply, error)

// Gather returns a Set's status from its leader, or else from any store that answers. If none does, the status is
// nil, and the errors are those of the stores.
//
// It asks all stores at once, because any of them may be the only one running, and a frozen one must not block the others.
func Gather(ctx context.Context, set string, stores []string, ask Ask) (said Set, failures []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		addr string
		sets []*seqpb.SetStatus
		err  error
	}
	answers := make(chan answer, len(stores))
	for _, addr := range stores {
		go func() {
			rep, err := ask(ctx, addr)
			answers <- answer{addr, rep.GetSets(), err}
		}()
	}
	heard := map[string]bool{}
	for range stores {
		switch a := <-answers; {
		case a.err != nil:
			failures = append(failures, a.err)
		case len(a.sets) > 0 && a.sets[0].Name == set: // Another Set may have the address now.
			heard[a.addr], said.SetStatus = true, a.sets[0]
			if said.Leader() != nil {
				return said, nil
			}
		}
	}
	if said.SetStatus == nil {
		return said, failures
	}
	said.Silent = map[string]bool{}
	for _, store := range said.Stores {
		said.Silent[store.Id] = !heard[store.Addr]
	}
	return said, nil
}

// Assigned returns the ranges that a route table assigns to a Set, in the form SPACE:LO-HI.
func Assigned(t *router.Table, set string) []string {
	return sets.Texts(sets.Live(sets.Normal(t.Map.Owned(set)), t.Spaces), t.Spaces)
}
