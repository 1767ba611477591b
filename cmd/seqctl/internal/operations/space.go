package operations

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func SpaceCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use:   "space",
		Short: "Show, add, switch or drop the spaces of keys",
		Example: `  seqctl space list
  seqctl space add inbox:name
  seqctl --space inbox alloc ann`,
	}, spaceListCommand(a), spaceAddCommand(a), spaceSetCommand(a), spaceDropCommand(a))
}

type spaceJSON struct {
	Name string `json:"name"`
	Kind string `json:"kind"`
	// MaxUID is set only for uid spaces.
	MaxUID uint64 `json:"max_uid,omitempty"`
	Exact  bool   `json:"exact"`
	// MaxJump is set only if the space limits jumps.
	MaxJump uint64 `json:"max_jump,omitempty"`
	// SnowflakeWorkers is set only if the space restricts them.
	SnowflakeWorkers string `json:"snowflake_workers,omitempty"`
	Dropped          bool   `json:"dropped,omitempty"`
	// Keys is set only by space list and space drop, and only if every Set has counted.
	Keys *uint64 `json:"keys,omitempty"`
}

func spaceOf(s terms.Space) spaceJSON {
	j := spaceJSON{Name: s.Name, Kind: s.Kind.String(), Exact: s.Exact, MaxJump: uint64(s.MaxJump), Dropped: s.Dropped}
	if s.Kind == terms.KindUID {
		j.MaxUID = s.MaxUID
	}
	if s.Workers != (terms.Workers{}) {
		j.SnowflakeWorkers = s.Workers.String()
	}
	return j
}

// AddSpace adds a space and waits until it can be used. A restore may add one that is already dropped.
func AddSpace(ctx context.Context, a *app.App, s terms.Space) (terms.Space, error) {
	if err := requireMinVersion(ctx, a); err != nil {
		return terms.Space{}, err
	}
	q := &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: s.Name, Kind: s.Kind.String(), MaxUid: s.MaxUID, Exact: s.Exact, Dropped: s.Dropped}}
	return recordSpace(ctx, a, (*rpc.AdminConn).SpaceAdd, q)
}

// SetExact turns a space's exact mode on or off, and waits until every Set has switched.
func SetExact(ctx context.Context, a *app.App, name string, exact bool) (terms.Space, error) {
	s, err := changeSpace(ctx, a, &seqpb.Space{Name: name, Exact: exact}, status.SettingExact)
	interrupted := app.Interruption(app.AdminCall{Interrupted: "the switch continues: run the command again to wait for it to finish"})
	for err == nil {
		var all []answers.Set
		if all, err = AllSets(ctx, a); err != nil {
			if ctx.Err() != nil { // The error of AllSets would say that nothing was changed.
				return s, interrupted
			}
			return s, fmt.Errorf("space %s was switched, but not all Sets have confirmed it: %w", name, err)
		}
		if slices.ContainsFunc(all, func(set answers.Set) bool { return slices.Contains(set.Said.DroppedSpaces, name) }) {
			return s, fmt.Errorf("space %s was dropped during its switch", name)
		}
		if !slices.ContainsFunc(all, func(set answers.Set) bool { return slices.Contains(set.Said.ExactSpaces, name) != exact }) {
			break
		}
		if !notify.Pause(ctx, 50*time.Millisecond) {
			return s, interrupted
		}
	}
	return s, err
}

var spaceCall = app.AdminCall{Interrupted: "it may or may not have been done: see seqctl space list", See: "seqctl space list"}

func changeSpace(ctx context.Context, a *app.App, to *seqpb.Space, setting string) (terms.Space, error) {
	if _, err := UpgradedSets(ctx, a); err != nil {
		return terms.Space{}, err
	}
	return recordSpace(ctx, a, (*rpc.AdminConn).SpaceSet, &seqpb.SpaceSetRequest{Space: to, Setting: setting})
}

type spaceReply interface {
	leaderconn.Reply
	GetSpace() *seqpb.Space
}

// recordSpace sends a change of a space. It returns the space once the servers know the change.
func recordSpace[Q any, R spaceReply](ctx context.Context, a *app.App, call func(*rpc.AdminConn, context.Context, Q) (R, error), q Q) (terms.Space, error) {
	rep, err := app.Ask(ctx, a, spaceCall, call, q)
	if err != nil {
		return terms.Space{}, err
	}
	spaces, err := status.ParseSpaces([]*seqpb.Space{rep.GetSpace()})
	if err != nil {
		return terms.Space{}, err
	}
	return spaces[0], awaitSpace(ctx, a, spaces[0])
}

// UpgradedSets returns all Sets, unless one of them is below state.MinVersion. Older servers ignore the fields
// that they do not know: they would add a dropped space as a live one, whose numbers start again.
func UpgradedSets(ctx context.Context, a *app.App) ([]answers.Set, error) {
	all, err := AllSets(ctx, a)
	if err != nil {
		return nil, err
	}
	return all, checkVersions(all)
}

// requireMinVersion makes the same check for a change that does not need all Sets. It passes over a Set that does
// not answer.
func requireMinVersion(ctx context.Context, a *app.App) error {
	view, err := allsets.Ask(ctx, a)
	if err != nil {
		return err
	}
	answered := slices.DeleteFunc(view.Sets, func(s answers.Set) bool { return s.Sections == 0 })
	return checkVersions(answered)
}

func checkVersions(all []answers.Set) error {
	for i := range all {
		if err := state.CheckMinVersion(all[i].Name, all[i].ClusterVersion); err != nil {
			return err
		}
	}
	return nil
}

// awaitSpace waits until every reachable server knows the space, so that the next command can use
// it.
func awaitSpace(ctx context.Context, a *app.App, space terms.Space) error {
	name := space.Name
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	cl, err := a.Dial(ctx)
	if err != nil {
		return fmt.Errorf("space %s was recorded, but: %w", name, err)
	}
	defer cl.Close()
	addrs := slices.Clone(a.Servers)
	for _, set := range cl.Routes().Sets {
		for _, n := range set.Nodes {
			addrs = append(addrs, n.Addr)
		}
	}
	lagging := notify.Parallel(addrs, func(addr string) bool { return lacksSpace(ctx, a, addr, space) })
	// Fail only if a node in --server lacks the new space. Other nodes may be partitioned, and the
	// SDK retries calls to them anyway.
	if i := slices.Index(lagging[:len(a.Servers)], true); i >= 0 {
		return fmt.Errorf("space %s was recorded, but %s has not received it yet: wait, and see seqctl space list", name, addrs[i])
	}
	return nil
}

// lacksSpace polls a node until it learns of the space. It returns true on a timeout, and false if
// the node has the space or is unreachable.
func lacksSpace(ctx context.Context, a *app.App, addr string, space terms.Space) bool {
	conn, err := a.Dialer.Seq(addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	for {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(a.Timeout, 2*time.Second))
		routes, err := conn.GetRoutes(call, &seqpb.RoutesRequest{})
		cancel()
		if err != nil || slices.ContainsFunc(routes.Spaces, func(s *seqpb.Space) bool {
			current := s.SwitchedMs >= space.SwitchedMS && s.Revision >= space.Revision
			return s.Name == space.Name && (current || s.Dropped)
		}) {
			return false
		}
		if !notify.Pause(ctx, 10*time.Millisecond) {
			return true
		}
	}
}
