package main

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// fixedDirectory answers with one map, or with none if that is nil.
type fixedDirectory struct {
	seqpb.Sets
	published *sets.Published
}

func (d *fixedDirectory) Directory(context.Context, *seqpb.DirectoryRequest) (*seqpb.DirectoryReply, error) {
	if d.published == nil {
		return &seqpb.DirectoryReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_BUSY}}, nil
	}
	return &seqpb.DirectoryReply{Published: codec.EncodePublished(nil, d.published)}, nil
}

// twoSets returns a map in which Set s2 owns the uids up to last.
func twoSets(t *testing.T, version uint64, last terms.Position, directory string) *sets.Published {
	spaces := terms.DefaultSpaces()[:1]
	second := sets.Range{Space: spaces[0].ID, Last: last}
	owned := map[string][]sets.Range{"s1": sets.Without([]sets.Range{sets.Whole(spaces[0])}, second), "s2": {second}}
	m, err := sets.Assemble(version, owned, spaces)
	if err != nil {
		t.Fatal(err)
	}
	return &sets.Published{Map: m, Home: "s1", Sets: []sets.SetInfo{{Name: "s1", Stores: []string{directory}}, {Name: "s2", Stores: []string{directory}}}}
}

func TestRecoveryAcceptsTheRecordOfAFinishedMigration(t *testing.T) {
	const (
		inProgress  = "keys were being moved"
		movedSince  = "keys were moved to or from Set s2 since"
		unconfirmed = "the directory does not confirm"
	)
	same, changed := twoSets(t, 3, 1000, "s:1"), twoSets(t, 4, 500, "s:1")
	for name, c := range map[string]struct {
		out       state.OutPhase
		in        state.InPhase
		directory *sets.Published
		want      string
	}{
		"frozen":                  {out: state.OutFrozen, directory: same, want: inProgress},
		"sealed":                  {out: state.OutSealed, directory: same, want: inProgress},
		"importing":               {in: state.InImporting, directory: same, want: inProgress},
		"thawed":                  {out: state.OutThawed, directory: same},
		"gone":                    {out: state.OutGone, directory: same},
		"active":                  {in: state.InActive, directory: same},
		"discarded":               {in: state.InDiscarded, directory: same},
		"another Set's migration": {in: state.InActive, directory: twoSets(t, 4, 1000, "s:1")},
		"a later chunk":           {out: state.OutGone, directory: changed, want: movedSince},
		"an outdated directory":   {out: state.OutGone, directory: twoSets(t, 2, 1000, "s:1"), want: unconfirmed},
		"no answer":               {in: state.InActive, want: unconfirmed},
		"no answer and no record": {},
	} {
		t.Run(name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server, err := rpc.Serve(ln, rpc.Services{Sets: &fixedDirectory{published: c.directory}}, rpc.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = server.Stop(t.Context()) }()

			m := &state.Meta{Published: *twoSets(t, 3, 1000, server.Addr().String())}
			m.Genesis.Set, m.Ranges = "s2", m.Published.Map.Owned("s2")
			if c.out != 0 {
				m.Out = state.Outgoings{1: {Move: 1, Part: 1, Phase: c.out}}
			}
			if c.in != 0 {
				m.In = state.Incomings{1: {Move: 1, Part: 1, Phase: c.in}}
			}
			r := &recovering{Combined: &config.Combined{}}
			err = r.checkCluster(t.Context(), io.Discard, &recovery.Plan{Base: &recovery.Copy{Meta: m}})
			if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestDirectorysDataShowsWhetherItsMigrationsHaveEnded(t *testing.T) {
	for moveState, want := range map[sets.MoveState]bool{sets.MoveRunning: true, sets.MoveAborting: true, sets.MoveDone: false, sets.MoveAborted: false} {
		m := &state.Meta{
			Directory: &sets.Directory{LastMove: 1, Moves: []sets.Move{{ID: 1, State: moveState}}},
			Out:       state.Outgoings{1: {Move: 1, Part: 1, Phase: state.OutGone}},
		}
		if got := recovery.Migrating(m); got != want {
			t.Errorf("%s: migrating is %v", moveState, got)
		}
	}
}

// fixedStatus answers with one Set's status.
type fixedStatus struct {
	seqpb.Admin
	set *seqpb.SetStatus
}

func (s fixedStatus) Status(context.Context, *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	return &seqpb.StatusReply{Sets: []*seqpb.SetStatus{s.set}}, nil
}

func TestDropInTheFirstSetDoesNotKeepAnotherFromRecovering(t *testing.T) {
	spaces := append(terms.DefaultSpaces(), terms.Space{ID: 3, Name: "trial", Kind: terms.KindName})
	m := &state.Meta{Published: sets.Published{Map: sets.Single("s1", spaces), Spaces: spaces}}
	for _, dropped := range [][]string{nil, {"trial"}} {
		ranges := sets.Texts(sets.WholeSpaces(spaces[:2]), spaces)
		first := &seqpb.SetStatus{Name: "s1", Ranges: ranges, DroppedSpaces: dropped}
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		testenv.Must(t, err)
		server, err := rpc.Serve(ln, rpc.Services{Admin: &fixedStatus{set: first}}, rpc.Options{})
		testenv.Must(t, err)
		info := sets.SetInfo{Name: "s1", Stores: []string{server.Addr().String()}}
		if _, err := checkRanges(t.Context(), rpc.Dialer{}, m, info); (err == nil) != (dropped != nil) {
			t.Errorf("the first Set lacks the ranges of trial, and has dropped %q: %v", dropped, err)
		}
		_ = server.Stop(t.Context())
	}
}
