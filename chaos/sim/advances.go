package sim

import (
	"context"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
)

// injectAdvance advances a key of an ordinary space by less than a step. To the history checker, that
// is like the loss of the key's owner.
func injectAdvance(x *nemesis) bool {
	key := uidKey(uidOf(x.r.Below(x.c.opt.UIDs)))
	by := int64(1 + x.r.Below(int(x.c.opt.Step)))
	if !x.quiet([]string{advanceHost}) {
		return false
	}
	return x.during(history.Fault{Name: "advance", Node: key}, []string{advanceHost}, func() {
		operator, err := x.c.dial(advanceHost, uint64(x.c.opt.Clients)+1)
		if err != nil {
			return
		}
		defer operator.Close()
		ctx, cancel := context.WithTimeout(context.Background(), x.c.opt.CallTimeout)
		defer cancel()
		current, err := operator.Current(ctx, load.Key(key))
		if err != nil {
			return
		}
		defer x.c.recorder.Fault(history.Fault{Name: "advanced", Node: key, Losses: 1, Keys: []string{key}})()
		_, _ = operator.Advance(ctx, load.Key(key), current+by)
	})
}

const advanceHost = "advancer"
