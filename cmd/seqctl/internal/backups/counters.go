package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/numbers"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (r *restoring) advanceAll(ctx context.Context) error {
	cl, err := r.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	to := numbers.NewAdvancer(r.App, cl, "restore", false)
	to.Total = r.Keys
	to.Job = terms.NewJob(terms.Restore, fmt.Sprintf("%d counters as of %s, with a margin of %d", r.Keys, r.made.Format(time.RFC3339), r.Margin))
	for _, file := range r.files {
		if err = r.advanceFromFile(ctx, to, file); err != nil {
			break
		}
	}
	counts, endErr := to.End(ctx)
	if err = errors.Join(err, endErr); err == nil && counts.Rejected > 0 {
		err = fmt.Errorf("%d counters were rejected", counts.Rejected)
	}
	r.ImportJSON = counts
	return err
}

func (r *restoring) advanceFromFile(ctx context.Context, to *numbers.Advancer, file *recovery.Copy) error {
	fence := file.Meta.CutoverFence()
	f, err := file.Open(ctx)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = backup.Read(f, func(c backup.Counter) error {
		if c.Space.Kind == terms.KindName && c.Key.Hash() == [16]byte{} {
			return nil // No name has this hash. Releases up to 0.6.0 let a caller advance it.
		}
		if c.Space.Dropped || slices.Contains(r.Dropped, c.Space.Name) {
			return nil
		}
		target, err := locate(r.spaces, c)
		if err != nil {
			return fmt.Errorf("key %v of space %s: %w", c.Key, c.Space.Name, err)
		}
		target.Force = true // No limit may keep a counter below the backup.
		if c.Key != fence {
			c.Most = min(c.Most+terms.Seq(r.Margin), terms.MaxSeq)
		}
		return to.AddSteps(ctx, replay(target, c.Issued, c.Most, c.Gaps))
	})
	return err
}

// The locate function maps a counter in the backup to a key in this cluster.
func locate(spaces []terms.Space, c backup.Counter) (t client.Target, err error) {
	if c.Space.Kind == terms.KindName {
		t.Key, t.Hash = client.Name(c.Space.Name, ""), c.Key.Hash()
	} else {
		t.Key = client.In(c.Space.Name, strconv.FormatUint(c.Key.UID(), 10))
	}
	_, err = recovery.Locate(spaces, c)
	return t, err
}

// The replay function returns requests that rebuild a counter step by step, preserving which
// numbers were issued and which were skipped. A single jump would mark all of them as skipped.
func replay(t client.Target, issued, most terms.Seq, gaps []state.Gap) (steps []client.Target) {
	step := func(to terms.Seq, isIssued bool) {
		if int64(to) <= t.To {
			return
		}
		if len(steps) > 0 && t.Issued == isIssued {
			steps = steps[:len(steps)-1]
		}
		t.To, t.Issued = int64(to), isIssued
		steps = append(steps, t)
	}
	for _, g := range gaps {
		step(g.From-1, true)
		step(g.To, false)
	}
	step(issued, true)
	step(most, false)
	if len(steps) == 0 {
		t.Issued = true
		steps = append(steps, t)
	}
	return steps
}
