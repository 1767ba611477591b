package main

import (
	"context"
	"fmt"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
)

type modelGenerator struct {
	kind  string
	next  func(context.Context) (any, error)
	close func()
}

// replaceGenerators simulates a new application process by starting new ID generators. The old
// generators stay in use, to detect IDs that the cluster hands out twice.
func (m *model) replaceGenerators() {
	sdk, err := client.Dial(m.ctx, m.cluster.Addrs(), client.WithBudget(modelTimeout), client.WithTokenSource(func() string { return *m.generatorToken.Load() }))
	m.must(err)
	counters := counter.Of(sdk, "conv")
	flakes, err := ids.NewSnowflake(counters, "model", ids.Twitter)
	m.must(err)
	sessions, err := ids.NewSessions(counters, "model")
	m.must(err)
	slots, err := ids.NewTimeSlots(m.ctx, counters, "model", 0)
	m.must(err)
	segments, err := ids.NewSegments(counters, "model")
	m.must(err)
	old := m.generators
	m.generators = []modelGenerator{
		{"segment", func(ctx context.Context) (any, error) { return segments.Next(ctx) }, segments.Close},
		{"snowflake", func(ctx context.Context) (any, error) { return flakes.Next(ctx) }, flakes.Close},
		{"session", func(ctx context.Context) (any, error) { return sessions.Next(ctx, 1, 1) }, sessions.Close},
		{"timeslot", func(ctx context.Context) (any, error) { return slots.Next(ctx, m.began) }, func() { slots.Close(); _ = sdk.Close() }},
	}
	m.closeGenerators(old)
	for range 5 {
		m.checkIDs(m.generators, 1)
		for _, g := range old {
			if id, err := g.next(m.ctx); err == nil {
				m.recordID(g.kind, id)
			}
		}
	}
}

func (m *model) closeGenerators(all []modelGenerator) {
	for _, g := range all {
		g.close()
	}
}

// burstIDs leaves out the time-slot generator. It does not guarantee unique IDs if the cluster is
// restored from a backup right after heavy use.
func (m *model) burstIDs() {
	kind := rapid.IntRange(0, 2).Draw(m.t, "kind")
	m.checkIDs(m.generators[kind:kind+1], 20_000)
}

func (m *model) checkIDs(generators []modelGenerator, count int) {
	ctx, cancel := context.WithTimeout(m.ctx, modelTimeout)
	defer cancel()
	for _, g := range generators {
		for range count {
			id, err := g.next(ctx)
			if err != nil {
				m.t.Fatalf("%s: %v", g.kind, err)
			}
			m.recordID(g.kind, id)
		}
	}
}

func (m *model) recordID(kind string, id any) {
	text := fmt.Sprint(kind, " ID ", id)
	if m.ids[text] {
		m.t.Fatalf("%s was generated twice", text)
	}
	m.ids[text] = true
}
