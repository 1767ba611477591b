package storesvr

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestUsersFromBackupReplaceInitialAdministrator(t *testing.T) {
	initial := []access.User{{Name: "admin", Role: access.Admin}}
	for name, saved := range map[string][]access.User{
		"no users":      nil,
		"admin removed": {{Name: "ops", Role: access.Admin}},
		"admin changed": {{Name: "admin", Role: access.Admin, Token: access.TokenHash{1}}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(c *Config) { c.FoundClosed, c.InitialAdmin = true, "admin" }, func(t *testing.T, g *group) {
				n, want := g.leader(), initial
				if got := metaOf(t, n).Users.List; !slices.Equal(got, want) {
					t.Fatalf("users while closed: %v", got)
				}
				g.attach(hello("a1"))
				g.settlesAtVersion(state.MaxVersion, "with an AllocSvr")
				details := &seqpb.RestoreDetails{UsersClusterId: "lost"}
				if saved != nil {
					users := access.Users{Version: 3, Key: access.NewToken(), List: saved}
					want, details.Users = saved, users.Encode(nil)
				}
				rep, err := n.admin.ReopenSet(t.Context(), &seqpb.ReopenSetRequest{Margin: 1, Details: details})
				if m := metaOf(t, n); err != nil || m.Closed != "" || !slices.Equal(m.Users.List, want) {
					t.Errorf("users %v, want %v: %v, %v", m.Users.List, want, rep.GetRefusal(), err)
				}
			})
		})
	}
}
