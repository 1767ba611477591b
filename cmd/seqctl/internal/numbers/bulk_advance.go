package numbers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// ImportJSON is the JSON summary of an import: how many counters had each outcome.
type ImportJSON struct {
	Imported  uint64 `json:"imported"`
	Advanced  uint64 `json:"raised"`
	Unchanged uint64 `json:"unchanged"`
	Rejected  uint64 `json:"rejected"`
}

func (j *ImportJSON) count(r *client.Advanced) {
	j.Imported++
	if r.Raised() {
		j.Advanced++
	} else {
		j.Unchanged++
	}
}

const (
	// Counters are advanced in several concurrent batches, so that the stores write one batch while
	// the next is being sent.
	advanceBatchSize       = 2048
	advanceBatchesInFlight = 4
	// advanceBatchTimeout bounds one batch. It is long enough to outlast a failover.
	advanceBatchTimeout   = time.Minute
	reportedRejectionsMax = 10
)

// Advancer advances large numbers of counters in concurrent batches. It never lowers a counter, so an
// interrupted run can safely be repeated.
type Advancer struct {
	*app.App
	Cl  *client.Client
	bar *app.Progress
	dry bool
	// Total is the expected number of counters, or 0 if it is unknown.
	Total uint64
	// Job makes all advances one entry of the audit log.
	Job terms.Job

	batch []client.Target
	// Batches that must be applied, in order, before the current batch.
	earlier [][]client.Target
	slots   chan struct{}
	calls   sync.WaitGroup

	mu sync.Mutex
	ImportJSON
	err error
}

func NewAdvancer(a *app.App, cl *client.Client, what string, dry bool) *Advancer {
	return &Advancer{App: a, Cl: cl, bar: app.NewProgress(a, what, "keys"), dry: dry, slots: make(chan struct{}, advanceBatchesInFlight)}
}

// Add queues one advance. It returns an error once any batch has failed.
func (r *Advancer) Add(ctx context.Context, t client.Target) error {
	if r.batch = append(r.batch, t); len(r.batch) < advanceBatchSize {
		return nil
	}
	return r.send(ctx)
}

// AddSteps queues several advances of one key. They are applied in order, and count as one counter
// in the totals.
func (r *Advancer) AddSteps(ctx context.Context, steps []client.Target) error {
	last := len(steps) - 1
	for round, step := range steps[:last] {
		if round == len(r.earlier) {
			r.earlier = append(r.earlier, nil)
		}
		r.earlier[round] = append(r.earlier[round], step)
	}
	return r.Add(ctx, steps[last])
}

func (r *Advancer) send(ctx context.Context) error {
	batch, earlier := r.batch, r.earlier
	r.earlier = nil
	r.batch = make([]client.Target, 0, advanceBatchSize)
	if len(batch) == 0 {
		return r.failure()
	}
	select {
	case r.slots <- struct{}{}:
	case <-ctx.Done():
		return errors.New("interrupted: run the command again to finish")
	}
	if err := r.failure(); err != nil {
		<-r.slots
		return err
	}
	r.calls.Go(func() {
		defer func() { <-r.slots }()
		r.runBatch(ctx, earlier, batch)
	})
	return nil
}

func (r *Advancer) failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *Advancer) runBatch(ctx context.Context, earlier [][]client.Target, batch []client.Target) {
	ctx, cancel := context.WithTimeout(ctx, max(advanceBatchTimeout, r.Timeout))
	defer cancel()
	var results []client.Advanced
	var err error
	if r.dry {
		results, err = r.preview(ctx, batch)
	} else {
		results, err = r.advance(terms.WithOrigin(ctx, terms.Origin{Job: r.Job}), earlier, batch)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(results) != len(batch) {
		r.err = errors.Join(r.err, app.Failed(err))
		return
	}
	for i := range results {
		switch err := results[i].Err; {
		case err == nil:
			r.count(&results[i])
		case errors.Is(err, client.ErrInvalidArgument):
			r.rejectedLocked(err)
		case r.err == nil:
			r.err = app.Failed(err)
		}
	}
	r.bar.SayIfDue("%d counters", r.Imported)
	r.bar.Draw(r.Imported+r.Rejected, r.Total)
}

func (r *Advancer) advance(ctx context.Context, earlier [][]client.Target, batch []client.Target) ([]client.Advanced, error) {
	for _, round := range earlier {
		if _, err := r.Cl.AdvanceMany(ctx, round); err != nil {
			return nil, err
		}
	}
	return r.Cl.AdvanceMany(ctx, batch)
}

// preview returns the results that advancing the batch would have, without changing any counter.
func (r *Advancer) preview(ctx context.Context, batch []client.Target) ([]client.Advanced, error) {
	keys := make([]client.Key, len(batch))
	for i := range batch {
		keys[i] = batch[i].Key
	}
	readings, err := r.Cl.CurrentMany(ctx, keys)
	if len(readings) != len(batch) {
		return nil, err
	}
	out := make([]client.Advanced, len(batch))
	for i, k := range readings {
		out[i] = client.Advanced{Key: k.Key, Before: k.Current, Current: max(k.Current, batch[i].To), Err: k.Err}
		if batch[i].IfNone && k.Exists() {
			out[i].Current = k.Current
		}
	}
	if err := r.previewRefused(ctx, batch, out); err != nil {
		return nil, err
	}
	for i := range out {
		space, _ := r.Cl.Routes().Space(batch[i].Key.Space())
		if jump := out[i].Current - out[i].Before; out[i].Err == nil && !batch[i].Force && space.MaxJump != 0 && jump > int64(space.MaxJump) {
			out[i].Err = fmt.Errorf("%w: key %s would jump by %d, which exceeds the max_jump of its space: pass --force if that is intended",
				client.ErrInvalidArgument, app.KeyText(batch[i].Key.Text()), jump)
		}
	}
	return out, nil
}

// previewRefused fetches the values of keys that servers refuse to read during a migration from
// Redis, and of fingerprints. A request to advance a counter to 0 is allowed,
// changes nothing and returns the value.
func (r *Advancer) previewRefused(ctx context.Context, batch []client.Target, out []client.Advanced) error {
	var refused []int
	var probes []client.Target
	for i := range out {
		if errors.Is(out[i].Err, client.ErrInvalidArgument) || batch[i].Hash != [16]byte{} {
			refused, probes = append(refused, i), append(probes, client.Target{Key: batch[i].Key, Hash: batch[i].Hash})
		}
	}
	if len(probes) == 0 {
		return nil
	}
	results, err := r.Cl.AdvanceMany(ctx, probes)
	if len(results) != len(probes) {
		return err
	}
	for j, i := range refused {
		if out[i] = results[j]; !batch[i].IfNone || !out[i].Existed() {
			out[i].Current = max(out[i].Before, batch[i].To)
		}
	}
	return nil
}

func (r *Advancer) reject(why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rejectedLocked(why)
}

func (r *Advancer) rejectedLocked(why error) {
	switch r.Rejected++; {
	case r.Rejected <= reportedRejectionsMax:
		cli.Print(r.App.Err, fmt.Errorf("rejected: %w", why))
	case r.Rejected == reportedRejectionsMax+1:
		cli.Print(r.App.Err, errors.New("further rejections are counted but not listed"))
	}
}

// End sends the last batch, waits for all batches, and returns the totals.
func (r *Advancer) End(ctx context.Context) (ImportJSON, error) {
	err := r.send(ctx)
	r.calls.Wait()
	r.bar.End()
	return r.ImportJSON, errors.Join(err, r.failure())
}
