package operations

import (
	"cmp"
	"context"
	"slices"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/router"
)

// setsOfServers returns the Set of each address in --server, or "" for an unknown one. It returns nil
// unless they can be in several Sets.
func setsOfServers(ctx context.Context, a *app.App, all []*router.SetRoutes) ([]string, error) {
	if len(all) < 2 || len(a.Servers) < 2 {
		return nil, nil
	}
	view, err := allsets.Ask(ctx, a)
	if err != nil {
		return nil, err
	}
	allocs, stores := map[string]string{}, map[string]string{}
	for _, s := range view.Sets {
		for _, n := range s.Allocs {
			allocs[n.Addr] = s.Name
		}
	}
	for _, s := range all {
		for _, addr := range s.Stores {
			stores[addr] = s.Name
		}
	}
	names := make([]string, len(a.Servers))
	for i, server := range a.Servers {
		names[i] = cmp.Or(allocs[server], stores[server])
		// A node of seqsvr run that is down is known only by its store's address.
		if addr, err := nodeaddr.Parse(server); err == nil && names[i] == "" {
			names[i] = stores[addr.Store()]
		}
	}
	return names, nil
}

// namedInServer returns the Sets that have a node in --server, if those can be several.
func namedInServer(ctx context.Context, a *app.App, all []*router.SetRoutes) ([]*router.SetRoutes, error) {
	names, err := setsOfServers(ctx, a, all)
	unnamed := func(s *router.SetRoutes) bool { return !slices.Contains(names, s.Name) }
	return slices.DeleteFunc(slices.Clone(all), unnamed), err
}

// keepToOneSet reduces --server to the first Set in it. A call passes on to the next address during an
// election, and would otherwise change another Set.
func keepToOneSet(ctx context.Context, a *app.App) error {
	if len(a.Servers) < 2 {
		return nil
	}
	all := severalSets(ctx, a)
	names, err := setsOfServers(ctx, a, all)
	first := cmp.Or(names...)
	if first == "" {
		return err
	}
	if slices.ContainsFunc(all, func(s *router.SetRoutes) bool { return len(s.Stores) == 0 }) {
		first = names[0] // An unknown address may belong to the Set whose addresses are missing.
	}
	var kept []string
	for i, name := range names {
		if name == first {
			kept = append(kept, a.Servers[i])
		}
	}
	a.Servers = kept
	return nil
}
