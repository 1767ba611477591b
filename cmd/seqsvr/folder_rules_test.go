package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/copies"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	ctl "github.com/seqsvr/seqsvr/cmd/seqctl/recovery"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const folderMargin = 1000

// attempt is a command line that grows with the advice of refusals.
type attempt struct {
	source   string
	exclude  []string
	refusals int
	out      string
	err      error
}

// followAdvice repeats a command as its refusals advise. There can be one for the choice of the cluster, one
// for unreadable files, and one for each Set.
func (h *history) followAdvice(source string, command func(*attempt) (string, error)) *attempt {
	a := &attempt{source: source}
	for ; a.refusals <= 4; a.refusals++ {
		if a.out, a.err = command(a); a.err == nil {
			break
		}
		if m := regexp.MustCompile(`(\S+) for cluster c \(ID ` + h.prod.id + `\)`).FindStringSubmatch(a.err.Error()); m != nil {
			a.source = m[1]
		}
		for _, m := range advisedExclusion.FindAllStringSubmatch(a.err.Error(), -1) {
			if s := h.files[m[1]]; s != nil && !s.damaged || strings.HasSuffix(m[1], ".sha256") {
				h.Fatalf("the refusal blames an intact file: %v", a.err)
			}
			a.exclude = append(a.exclude, m[1])
		}
	}
	return a
}

func (h *history) seqctl(command func(*app.App) *cobra.Command, server string, flags ...string) func(*attempt) (string, error) {
	return func(try *attempt) (string, error) {
		var out strings.Builder
		a := app.New(&out, &out)
		a.Server, a.Space, a.Format, a.Relay, a.Timeout = server, "uid", "table", "never", time.Minute
		testenv.Must(h, a.Check())
		c, args := command(a), append([]string{try.source}, flags...)
		for _, name := range try.exclude {
			args = append(args, "--exclude", name)
		}
		c.SilenceErrors, c.SilenceUsage = true, true
		c.SetArgs(args)
		err := c.ExecuteContext(h.Context())
		return out.String(), err
	}
}

// checkRules checks the three rules for the settings and the opened uids that a command has left.
func (h *history) checkRules(a *attempt, mark terms.Seq, opened map[uint64]terms.Seq) {
	h.Helper()
	if mark != h.prod.mark || !strings.Contains(a.out, "plan for cluster c (ID "+h.prod.id+")") {
		h.Fatalf("identity: the settings are %d, want %d: %+v", mark, h.prod.mark, a)
	}
	for uid, now := range opened {
		covered := slices.Contains(a.exclude, "s1") || slices.Contains(a.exclude, "s2")
		for path, s := range h.files {
			before, has := s.uids[uid]
			if !has || slices.Contains(a.exclude, path) || s.of != h.prod && !slices.Contains(h.prod.ancestors, s.of) {
				continue
			}
			if covered = covered || !s.damaged; now < before+folderMargin {
				h.Fatalf("maximum: uid %d is at %d, but %s has %d: %+v", uid, now, path, before, a)
			}
		}
		if !covered {
			h.Fatalf("coverage: uid %d is open without a backup: %+v", uid, a)
		}
	}
}

// source returns the folder, or any one intact file of the wanted cluster.
func (h *history) source(set string) string {
	if h.random.IntN(3) > 0 {
		return h.dir
	}
	return h.pick(func(s *saved) bool { return s.of == h.prod && !s.damaged && strings.HasPrefix(s.set, set) })
}

func (h *history) checkVerifyAndRestore() {
	closed := h.random.IntN(4) > 0
	c, err := cluster.Start(cluster.Options{
		Name: "c", Dir: cluster.MemoryDir(h), Stores: 1, Allocs: 1, Sections: 4, Store: func(c *node.StoreConfig) { c.FoundClosed = closed },
	})
	testenv.Must(h, err)
	defer c.Kill()
	margin := fmt.Sprint("--margin=", folderMargin)
	server, source, flags := c.Endpoints().RPC, h.source(""), []string{"--yes", margin, fmt.Sprint("--close=", !closed)}
	verify, restore := h.seqctl(ctl.VerifyCommand, server, margin), h.seqctl(ctl.RestoreCommand, server, flags...)
	verified := h.followAdvice(source, verify)
	restored := h.followAdvice(source, func(a *attempt) (string, error) {
		_, objection := verify(a)
		out, err := restore(a)
		if a.source == h.dir && objection == nil && err != nil {
			h.Fatalf("verify passes, but the restore fails: %v", err)
		}
		return out, err
	})
	testenv.Must(h, errors.Join(verified.err, restored.err))
	sdk, err := client.Dial(h.Context(), []string{server})
	testenv.Must(h, err)
	defer sdk.Close()
	opened := map[uint64]terms.Seq{}
	for uid := range modelUIDs {
		testenv.EventuallySucceeds(h, time.Minute, func() error {
			r, err := sdk.Alloc(h.Context(), client.UID(uid))
			opened[uid] = terms.Seq(r.First - 1)
			return err
		})
	}
	next := &attempt{source: filepath.Join(h.TempDir(), "next")}
	_, err = h.seqctl(ctl.BackupCommand, server)(next)
	testenv.Must(h, err)
	result, err := copies.ReadNamed(h.Context(), next.source, io.Discard)
	testenv.Must(h, err)
	h.checkRules(restored, result.Meta.Spaces()[0].MaxJump, opened)
	if ancestors := result.Meta.Recovery.Ancestors; ancestors[h.prod.id] == 0 || len(ancestors) != len(h.prod.ancestors)+1 {
		h.Errorf("the restore of %s has recorded the lineage %v", h.prod.id, ancestors)
	}
}

// checkLostSet plans the restore of a lost Set in the running cluster.
func (h *history) checkLostSet() {
	lost := h.prod.sets[1]
	var plan *copies.Plan
	a := h.followAdvice(h.source(""), func(a *attempt) (_ string, err error) {
		var out strings.Builder
		survey := &copies.Survey{Exclude: a.exclude, Notes: &out}
		testenv.Must(h, survey.AddNamed(h.Context(), []string{a.source}))
		q := copies.Request{
			Cluster: "c", ClusterID: h.prod.id, Margin: folderMargin, Exclude: a.exclude,
			Sets: []copies.TargetSet{{Name: "s1"}, {Name: "s2", Ranges: copies.RangesOf(lost.Ranges, lost.Spaces()), Closed: true, Lost: true}},
		}
		if plan, err = copies.Prepare(h.Context(), survey, q, ""); err == nil {
			plan.Print(&out)
			// For a bucket, the heads alone decide.
			plan, err = copies.Decide(survey.Copies, q)
		}
		return out.String(), err
	})
	testenv.Must(h, a.err)
	opened := map[uint64]terms.Seq{}
	for uid := range modelUIDs {
		for _, c := range plan.Load {
			if h.prod.owner(uid) == 1 {
				opened[uid] = max(opened[uid], h.files[c.Name].uids[uid]+folderMargin)
			}
		}
	}
	h.checkRules(a, plan.Base.Meta.Spaces()[0].MaxJump, opened)
}

func (h *history) checkRecover() {
	m := &machine{t: h, data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}}
	a := h.followAdvice(h.source("s1"), func(a *attempt) (string, error) { return m.recover(folderMargin, []string{a.source}, a.exclude) })
	if a.err != nil && strings.Contains(a.err.Error(), "run seqctl restore") {
		return // checkVerifyAndRestore follows that advice.
	}
	testenv.Must(h, a.err)
	m.run(func(st *state.State, _ *disk.Store) {
		opened := map[uint64]terms.Seq{}
		for uid, now := range m.holds[m.data] {
			if st.Owns(uidKey(st, uid)) {
				opened[uint64(uid)] = now
			}
		}
		if path := h.pick(func(s *saved) bool {
			return s.of == h.prod && s.set == "s2" && !s.damaged && s.moves > st.MovesEnded &&
				slices.ContainsFunc(slices.Collect(maps.Keys(s.uids)), func(uid uint64) bool { return opened[uid] != 0 })
		}); path != "" {
			h.Fatalf("s1 has taken back keys that %s shows in s2", path)
		}
		h.checkRules(a, st.Spaces()[0].MaxJump, opened)
	})
	// Its margin would hide a shortfall of the next command.
	testenv.Must(h, os.Remove(filepath.Join(h.dir, ".seqsvr-restores.json")))
}

// checkHistories restores only some of them, because each restore needs a cluster and waits for its leases.
func checkHistories(t *testing.T, from, to, restoreEvery uint64) {
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := playHistory(t, seed)
			h.checkLostSet()
			h.checkRecover()
			if seed%restoreEvery == 0 {
				h.checkVerifyAndRestore()
			}
		})
	}
}

func TestAllCommandsKeepTheRulesOfRecovery(t *testing.T) { checkHistories(t, 0, 240, 48) }

func TestAllCommandsKeepTheRulesOfRecoveryInManyHistories(t *testing.T) {
	testenv.Long(t)
	checkHistories(t, 240, 300, 1)
}
