package dispatch

import (
	"context"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Operation is something a client can ask for, over any protocol.
type Operation struct {
	// name is the metric label, and the key of the access rule.
	name string
	// check validates the arguments of the items and returns their cost in quota units.
	check func(*Config, []Item) (cost uint64, err error)
	// duringCutover allows the operation even on keys that are being migrated from Redis.
	duringCutover bool
	// readOnly marks an operation that changes no counter, so that its failure leaves nothing in doubt.
	readOnly bool
	// routine marks what the SDK does by itself, which does not count as its user's load.
	routine bool
	local   func(Local, *Request) error
	remote  func(Remote, context.Context, []*Item) error

	index int
	rule  access.Rule
}

// The pipeline serves the following operations.
var (
	Alloc   = register(Operation{name: "alloc", check: checkAlloc, local: Local.Alloc, remote: Remote.Alloc})
	Current = register(Operation{name: "current", readOnly: true, check: checkRead, local: Local.Current, remote: Remote.Current})
	Advance = register(Operation{name: "advance", check: checkAdvance, duringCutover: true, local: Local.Advance, remote: Remote.Advance})
	Gaps    = register(Operation{name: "gaps", readOnly: true, check: checkRead, local: Local.Gaps, remote: Remote.Gaps})
	Diff    = register(Operation{name: "diff", readOnly: true, check: checkRead, local: Local.Current, remote: Remote.Current})
	Route   = register(Operation{name: "route", readOnly: true, check: checkRead})
	Watch   = register(Operation{name: "watch", readOnly: true, check: checkRead})

	GetRoutes   = register(Operation{name: "get_routes", routine: true})
	WatchRoutes = register(Operation{name: "watch_routes", routine: true})
	NewIDs      = register(Operation{name: "new_ids"})
	ParseID     = register(Operation{name: "parse_id"})
)

var operations []*Operation

// register adds an operation. It panics if the operation has no access rule, or takes keys but has
// no check function.
func register(op Operation) *Operation {
	var ok bool
	if op.rule, ok = access.OperationRule(op.name); !ok {
		panic(fmt.Sprintf("operation %q has no access rule: add one to internal/access/operations.go", op.name))
	}
	if op.rule.Scope == access.Keys && op.check == nil {
		panic(fmt.Sprintf("operation %q takes keys and has no check function", op.name))
	}
	op.index = len(operations)
	operations = append(operations, &op)
	return &op
}

// OperationOf returns the operation of an RPC, command or HTTP route, or nil if there is none. Its
// arguments are those of access.RuleOf.
func OperationOf(prefix, endpoint string) *Operation {
	name := access.OperationOf(prefix, endpoint)
	for _, op := range operations {
		if op.name == name {
			return op
		}
	}
	return nil
}

func checkAlloc(cfg *Config, items []Item) (cost uint64, err error) {
	for i := range items {
		it := &items[i]
		if it.N == 0 || it.N > cfg.MaxCount {
			return 0, invalid("count %d is outside the allowed range: want 1 to %d", it.N, cfg.MaxCount)
		}
		if limit := it.Space.MaxJump; limit != 0 && terms.Seq(it.N) > limit {
			return 0, invalid("count %d exceeds the max_jump of space %s, which is %d", it.N, it.Space.Name, limit)
		}
		// An all-zero request ID is probably an unset UUID. Deduplication would give all such
		// requests the same number.
		if it.ID != nil && *it.ID == (RequestID{}) {
			return 0, invalid("request id %d is zero: use the UUID of the message", i)
		}
		cost += uint64(it.N)
	}
	return cost, nil
}

func checkAdvance(_ *Config, items []Item) (cost uint64, err error) {
	for i := range items {
		if to := items[i].To; to > terms.MaxSeq {
			return 0, invalid("cannot advance to %d: the largest number is %d", to, terms.MaxSeq)
		}
	}
	return uint64(len(items)), nil
}

func checkRead(*Config, []Item) (cost uint64, err error) { return 1, nil }

// ReadOnly reports whether the operation changes no counter.
func (op *Operation) ReadOnly() bool { return op.readOnly }
