package operations

import (
	"context"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/terms"
)

type clusterCounters struct {
	*client.Client
	job terms.Job
}

func dialCounters(ctx context.Context, a *app.App) (clusterCounters, error) {
	cl, err := a.Connect(ctx)
	return clusterCounters{cl, terms.NewJob(terms.Cutover, "counters copied from Redis")}, err
}

func (c clusterCounters) Spaces(context.Context) ([]terms.Space, error) {
	return c.Routes().Spaces, nil
}

// Current reads counters with a request to advance them to 0, which changes nothing. Servers refuse
// ordinary reads during a migration from Redis.
func (c clusterCounters) Current(ctx context.Context, items []*dispatch.Item) error {
	return c.Advance(ctx, items)
}

func (c clusterCounters) Advance(ctx context.Context, items []*dispatch.Item) error {
	ctx, cancel := context.WithTimeout(ctx, cutoverTimeout)
	defer cancel()
	targets := make([]client.Target, len(items))
	for i, it := range items {
		// Redis has issued these numbers, so no limit may keep a counter below them.
		targets[i] = client.Target{Key: client.In(it.Space.Name, it.Text()), To: int64(it.To), Issued: it.Issued, Force: true}
	}
	results, err := c.AdvanceMany(terms.WithOrigin(ctx, terms.Origin{Job: c.job}), targets)
	if err != nil {
		return app.Failed(err)
	}
	for i, it := range items {
		it.Value = terms.Seq(results[i].Current)
	}
	return nil
}
