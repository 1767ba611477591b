package numbers

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// checkJumps refuses input that exceeds a space's max_jump, since that suggests that the other rows are
// wrong too. Counters never decrease, so a row that passes now also passes when it is written.
func (im *importing) checkJumps(ctx context.Context) error {
	mayExceed := func(space string, number int64) bool {
		limit := im.spaces[space].space.MaxJump
		return limit != 0 && terms.Seq(number) > limit
	}
	needed := slices.ContainsFunc(im.known, func(sp terms.Space) bool {
		s := im.spaces[sp.Name]
		return s != nil && mayExceed(sp.Name, s.largest.Number)
	})
	if !needed || im.force || im.skipInvalid {
		return nil
	}
	trial := NewAdvancer(im.App, im.advancer.Cl, "check", true)
	err := im.eachTarget(func(t client.Target) error {
		if !mayExceed(t.Key.Space(), t.To) {
			return nil
		}
		return trial.Add(ctx, t)
	})
	found, endErr := trial.End(ctx)
	if err = cmp.Or(err, endErr); err != nil || found.Rejected == 0 {
		return err
	}
	im.advancer.Rejected += found.Rejected
	return fmt.Errorf("%d rejected by max_jump, of %d counters: --force imports all, and --skip-invalid the others", found.Rejected, im.spool.Count-im.repeated)
}
