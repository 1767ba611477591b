package storesvr

import (
	"context"
	"errors"
	"slices"
	"time"
	"uuid"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// bootstrapCommands returns the first commands of a new Set. A cluster's first Set creates the
// directory and owns all key ranges. A later Set copies the cluster's settings from the directory.
// It starts without key ranges, unless it replaces a lost Set.
func (n *Node) bootstrapCommands(ctx context.Context, log *zap.Logger) ([]state.Command, error) {
	cfg := &n.cfg
	g := state.Genesis{Cluster: cfg.Cluster, ClusterID: cfg.ClusterID, Set: cfg.Set, BootstrapID: status.NewBootstrapID(time.Now()), Key: uuid.New().String(), Sections: cfg.Sections, Spaces: cfg.Spaces}
	g.Lease = cfg.LeaseTTL
	if cfg.Bugs.ReuseBootstrapID {
		g.BootstrapID, g.Key = cfg.Set, cfg.Set
	}
	var todo []state.Command
	// The Raft group may be older than this process, which must then ask the directory again. A
	// bootstrap that was interrupted after its first command has made this decision already.
	closed, whyUnknown := n.group.BootstrapMode()
	if whyUnknown != "" && !n.bootstrapped() {
		return nil, errors.New(whyUnknown)
	}
	if closed {
		// A first Set that may only lack its volumes must not pass for the real cluster. Clients and other
		// Sets would take its routes and its users.
		g.Closed, g.ClusterID = status.FoundClosed, ""
	}
	if len(cfg.Directory) == 0 {
		todo = NewClusterCommands(g, cfg.InitialAdmin)
	} else {
		rep, p, err := n.moves.AwaitDirectory(ctx, log)
		if err != nil {
			return nil, err
		}
		g.ClusterID = rep.ClusterId
		if g.Spaces, err = status.ParseSpaces(rep.Spaces); err != nil {
			return nil, err
		}
		for i := range g.Spaces {
			// Only the map says what is dropped. A recovery of the first Set can bring a space back, with a
			// map that lists no spaces, and this Set would then sweep the keys that it receives.
			g.Spaces[i].Dropped = false
		}
		if closed {
			// This Set replaces a lost one of the same name, so it takes over that Set's key
			// ranges.
			g.Ranges = sets.Normal(p.Map.Owned(cfg.Set))
		}
		if err := state.CheckMinVersion(p.Home, rep.ClusterVersion); err != nil {
			return nil, err
		}
		todo = []state.Command{g, state.SetVersion{Version: rep.ClusterVersion}}
		users, err := access.DecodeUsers(rep.Users)
		if err != nil {
			return nil, err
		}
		if users.Version > 0 {
			todo = append(todo, state.PutUsers{Users: users})
		}
		todo = append(todo, state.PutMap{Published: p})
	}
	return todo, nil
}

// NewClusterCommands returns the first commands of a new cluster, which create the spaces in g, and an
// administrator unless that name is empty.
func NewClusterCommands(g state.Genesis, initialAdmin string) []state.Command {
	if g.ClusterID == "" {
		g.ClusterID = uuid.New().String()
	}
	// Spaces from the first exact one on are added as seqctl would add them. A node may then omit
	// them from its configuration.
	var added []terms.Space
	if firstExact := slices.IndexFunc(g.Spaces, func(s terms.Space) bool { return s.Exact }); firstExact >= 0 {
		initial := max(firstExact, 1)
		g.Spaces, added = g.Spaces[:initial], g.Spaces[initial:]
	}
	todo := []state.Command{g.OwningAll(), state.SetVersion{Version: state.MinVersion}}
	for _, space := range added {
		todo = append(todo, state.AddSpace{Space: space})
	}
	if initialAdmin != "" {
		todo = append(todo, state.PutUser{User: access.User{Name: initialAdmin, Role: access.Admin}, Key: access.NewToken()})
	}
	return todo
}
