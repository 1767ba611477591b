package operations

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
	"github.com/seqsvr/seqsvr/node/answers"
)

type versions struct {
	Client string        `json:"client"`
	Nodes  []nodeVersion `json:"nodes"`
}

type nodeVersion struct {
	ID   string `json:"id"`
	Tier string `json:"tier"`
	Set  string `json:"set"`
	// Version is empty for a node that is unreachable.
	Version        string `json:"version"`
	ClusterVersion uint32 `json:"cluster_version"`
}

// VersionCommand is seqctl version.
func VersionCommand(a *app.App) *cobra.Command {
	var clientOnly bool
	c := &cobra.Command{
		Use:   "version",
		Short: "Show the versions of seqctl and of every node",
		Example: `  seqctl version
  seqctl version --client -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			v := &versions{Client: buildinfo.Get().String(), Nodes: []nodeVersion{}}
			defer v.print(a) // print seqctl's own version even if the cluster is unreachable
			if clientOnly {
				return nil
			}
			j, err := allsets.Ask(c.Context(), a)
			if err != nil {
				return err
			}
			v.addNodes(j.Status)
			return checkListComplete(j)
		},
	}
	c.Flags().BoolVar(&clientOnly, "client", false, "do not contact the cluster")
	return c
}

func (v *versions) addNodes(j *answers.Status) {
	for i := range j.Sets {
		s := &j.Sets[i]
		for _, n := range s.Said.Stores {
			v.Nodes = append(v.Nodes, nodeVersion{n.Id, tierStore, s.Name, n.Version, s.ClusterVersion})
		}
		for _, n := range slices.Concat(s.Said.Allocs, s.Said.Lost) {
			v.Nodes = append(v.Nodes, nodeVersion{n.Id, TierAlloc, s.Name, n.Version, s.ClusterVersion})
		}
	}
}

func (v *versions) print(a *app.App) {
	if a.AsJSON(v) {
		return
	}
	fmt.Fprintln(&a.Out, "seqctl", v.Client)
	slices.SortStableFunc(v.Nodes, func(x, y nodeVersion) int { return brief.CompareNames(x.Set, y.Set) })
	inSameSet := func(x, y nodeVersion) bool { return x.Set == y.Set }
	if len(slices.CompactFunc(slices.Clone(v.Nodes), inSameSet)) > brief.Few {
		v.printByVersion(a)
		return
	}
	t := app.NewTable("NODE", "TIER", "SET", "VERSION", ">CLUSTER VERSION")
	for _, n := range v.Nodes {
		t.Row(n.ID, n.Tier, n.Set, cmp.Or(n.Version, "unknown"), n.ClusterVersion)
	}
	a.PrintTable(t)
}

// printByVersion prints one line for all nodes that have the same versions.
func (v *versions) printByVersion(a *app.App) {
	t := app.NewTable("VERSION", ">CLUSTER VERSION", "SETS", "NODES")
	for rest := v.Nodes; len(rest) > 0; {
		first := rest[0]
		var others []nodeVersion
		var setNames, nodeNames []string
		for _, n := range rest {
			if n.Version == first.Version && n.ClusterVersion == first.ClusterVersion {
				setNames, nodeNames = append(setNames, n.Set), append(nodeNames, n.ID)
			} else {
				others = append(others, n)
			}
		}
		t.Row(cmp.Or(first.Version, "unknown"), first.ClusterVersion, brief.Names(setNames), brief.Names(nodeNames))
		rest = others
	}
	a.PrintTable(t)
}
