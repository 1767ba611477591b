package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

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
// for unreadable files, one for each Set, and one for the spaces.
func (h *history) followAdvice(source string, command func(*attempt) (string, error)) *attempt {
	a := &attempt{source: source}
	for ; a.refusals <= 5; a.refusals++ {
		if a.out, a.err = command(a); a.err == nil {
			break
		}
		if m := regexp.MustCompile(`(\S+) for cluster c \(ID ` + h.prod.id + `\)`).FindStringSubmatch(a.err.Error()); m != nil {
			a.source = m[1]
		}
		for _, m := range advisedExclusion.FindAllStringSubmatch(a.err.Error(), -1) {
			if s := h.files[m[1]]; s != nil && !s.damaged && !h.hasLostSpace(s) || strings.HasSuffix(m[1], ".sha256") {
				h.Fatalf("the refusal blames an intact file: %v", a.err)
			}
			a.exclude = append(a.exclude, m[1])
		}
	}
	return a
}

func (h *history) ofLineage(s *saved) bool {
	return s.of == h.prod || slices.Contains(h.prod.ancestors, s.of)
}

// hasLostSpace reports whether a backup has counters in a space that the wanted cluster's first Set lacked in
// one of its backups. A recovery cannot add that space. It never matters for an unrelated cluster.
func (h *history) hasLostSpace(s *saved) bool {
	related := h.ofLineage(s) || slices.Contains(s.of.ancestors, h.prod)
	for key, n := range s.keys {
		for _, own := range h.files {
			if _, ok := keyIn(own.spaces, key); related && n > 0 && own.of == h.prod && own.set == "s1" && !ok {
				return true
			}
		}
	}
	return false
}

func (h *history) seqctl(command, server string, flags ...string) func(*attempt) (string, error) {
	return func(try *attempt) (string, error) {
		args := append([]string{command, try.source, "--server", server, "--output=table", "--relay=never", "--timeout=1m"}, flags...)
		for _, name := range try.exclude {
			args = append(args, "--exclude", name)
		}
		c := exec.CommandContext(h.Context(), testenv.Binary(h, "seqctl"), args...)
		c.Env = []string{"SEQ_TOKEN=" + h.token}
		out, err := c.CombinedOutput()
		if err == nil {
			return string(out), nil
		}
		plan, refusal, _ := strings.Cut(string(out), "error: ")
		return plan, fmt.Errorf("%s(%w)", strings.ReplaceAll(refusal, "\nerror: ", "\n"), err)
	}
}

// checkRules checks the three rules for the settings, the users and the opened keys that a command has left.
func (h *history) checkRules(a *attempt, m *state.Meta, opened map[uint64]terms.Seq) {
	h.Helper()
	if mark := m.Spaces()[0].MaxJump; mark != h.prod.mark || !strings.Contains(a.out, "plan for cluster c (ID "+h.prod.id+")") {
		h.Fatalf("identity: the settings are %d, want %d: %+v", mark, h.prod.mark, a)
	}
	if !slices.Equal(m.Users.List, h.prod.sets[0].Users.List) {
		h.Fatalf("identity: the users are %v, want %q: %+v", m.Users.List, h.prod.user, a)
	}
	for key, now := range opened {
		covered := slices.Contains(a.exclude, "s1") || slices.Contains(a.exclude, "s2")
		for path, s := range h.files {
			before, has := s.keys[key]
			if !has || slices.Contains(a.exclude, path) || !h.ofLineage(s) {
				continue
			}
			if covered = covered || !s.damaged; now < before+folderMargin {
				h.Fatalf("maximum: key %d is at %d, but %s has %d: %+v", key, now, path, before, a)
			}
		}
		if !covered {
			h.Fatalf("coverage: key %d is open without a backup: %+v", key, a)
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
	verify, restore := h.seqctl("verify", server, margin), h.seqctl("restore", server, flags...)
	verified := h.followAdvice(source, func(a *attempt) (string, error) {
		out, err := verify(a)
		if strings.HasPrefix(fmt.Sprint(err), "cluster staging cannot") { // Those of the wanted cluster come first.
			err = nil
		}
		return out, err
	})
	restored := h.followAdvice(source, func(a *attempt) (string, error) {
		_, objection := verify(a)
		out, err := restore(a)
		if a.source == h.dir && objection == nil && err != nil {
			h.Fatalf("verify passes, but the restore fails: %v", err)
		}
		return out, err
	})
	testenv.Must(h, errors.Join(verified.err, restored.err))
	if h.prod.user != "" {
		h.token = modelToken
	}
	var sdk *client.Client
	testenv.EventuallySucceeds(h, time.Minute, func() (err error) { // The AllocSvr learns the users a moment later.
		sdk, err = client.Dial(h.Context(), []string{server}, client.WithToken(h.token))
		return err
	})
	defer sdk.Close()
	opened := map[uint64]terms.Seq{}
	for key := range modelKeys {
		target := client.UID(key)
		if _, ok := keyIn(sdk.Routes().Spaces, key); !ok {
			continue
		} else if key >= modelUIDs {
			target = client.Name(spaceOf(key), backuptest.Room)
		}
		testenv.EventuallySucceeds(h, time.Minute, func() error {
			r, err := sdk.Alloc(h.Context(), target)
			opened[key] = terms.Seq(r.First - 1)
			return err
		})
	}
	next := &attempt{source: filepath.Join(h.TempDir(), "next")}
	_, err = h.seqctl("backup", server)(next)
	testenv.Must(h, err)
	result, err := recovery.ReadNamed(h.Context(), next.source, io.Discard)
	testenv.Must(h, err)
	h.checkRules(restored, result.Meta, opened)
	if ancestors := result.Meta.Recovery.Ancestors; ancestors[h.prod.id] == 0 || len(ancestors) != len(h.prod.ancestors)+1 {
		h.Errorf("the restore of %s has recorded the lineage %v", h.prod.id, ancestors)
	}
}

// prepare plans a restore into a running cluster.
func (h *history) prepare(a *attempt, q recovery.Request) (*recovery.Plan, *recovery.Survey, error) {
	survey := &recovery.Survey{Exclude: a.exclude, Notes: io.Discard}
	testenv.Must(h, survey.AddNamed(h.Context(), []string{a.source}))
	q.Margin, q.Exclude = folderMargin, a.exclude
	plan, err := recovery.Prepare(h.Context(), survey, q, "")
	return plan, survey, err
}

// checkLostSet plans the restore of a lost Set in the running cluster.
func (h *history) checkLostSet() {
	healthy, lost := h.prod.sets[0], h.prod.sets[1]
	q := recovery.Request{Cluster: "c", ClusterID: h.prod.id, Spaces: healthy.Spaces(), Margin: folderMargin, Sets: []recovery.TargetSet{
		{Name: "s1", Ranges: recovery.RangesOf(healthy.Ranges, healthy.Spaces())},
		{Name: "s2", Ranges: recovery.RangesOf(lost.Ranges, lost.Spaces()), Closed: true, Lost: true},
	}}
	var plan, byHeads *recovery.Plan
	a := h.followAdvice(h.source(""), func(a *attempt) (_ string, err error) {
		var out strings.Builder
		var survey *recovery.Survey
		if plan, survey, err = h.prepare(a, q); err == nil {
			plan.Print(&out)
			// For a bucket, the heads alone decide.
			q.Exclude = a.exclude
			byHeads, err = recovery.Decide(survey.Copies, q)
		}
		return out.String(), err
	})
	testenv.Must(h, a.err)
	for _, p := range []*recovery.Plan{plan, byHeads} {
		opened := map[uint64]terms.Seq{}
		for key := range modelKeys {
			for _, c := range p.Load {
				if h.prod.owner(key) == 1 {
					opened[key] = max(opened[key], h.files[c.Name].keys[key]+folderMargin)
				}
			}
		}
		h.checkRules(a, p.Base.Meta, opened)
	}
	h.checkHealthySet(plan, q.Sets[0])
}

// checkHealthySet checks that the open Set is advanced if, and only if, it is behind a backup of its cluster.
func (h *history) checkHealthySet(plan *recovery.Plan, target recovery.TargetSet) {
	behind := false
	for _, c := range plan.Load {
		for key, n := range h.files[c.Name].keys {
			behind = behind || plan.Owns(c) && h.prod.owner(key) == 0 && n > h.prod.value(key)
		}
	}
	spared, err := plan.Spares(h.Context(), target, func() (*recovery.Copy, error) {
		path := filepath.Join(h.TempDir(), "live")
		testenv.Must(h, os.WriteFile(path, h.prod.sets[0].Backup(time.Now()), 0o600))
		return recovery.ReadNamed(h.Context(), path, io.Discard)
	})
	if err != nil || spared == behind {
		h.Fatalf("healthy Set: behind is %v, and spared is %v: %v", behind, spared, err)
	}
}

// checkWrongFile names a backup of staging for the wanted cluster's replacement.
func (h *history) checkWrongFile() {
	wrong := h.pick(func(s *saved) bool { return s.of.name == "staging" && !s.damaged })
	if wrong == "" {
		return
	}
	_, _, err := h.prepare(&attempt{source: wrong}, recovery.Request{Cluster: "c", Sets: []recovery.TargetSet{{Name: "s1", Closed: true, Lost: true}}})
	if !strings.Contains(fmt.Sprint(err), "this cluster is named c") {
		h.Fatalf("wrong file: %s is accepted, or refused for another reason: %v", wrong, err)
	}
}

// checkRenamedNode creates a cluster with a node of a new name beside the backups.
func (h *history) checkRenamedNode() {
	c := storesvr.Config{ID: "new", Cluster: "c", Set: "s1", BackupDir: h.dir}
	if err := c.CheckNoBackups(h.Context()); !strings.Contains(fmt.Sprint(err), "has existed before") {
		h.Fatalf("renamed node: it would start at 1: %v", err)
	}
}

// restartEmpty lets the node bootstrap a new cluster, as it does if it has lost its backups too. The operator
// may then copy the saved backups to the node's own.
func (h *history) restartEmpty(m *machine) (hasUsers bool) {
	m.bootstrap()
	if hasUsers = h.random.IntN(2) == 0; hasUsers {
		m.apply(state.PutUser{User: access.User{Name: "initial", Role: access.Admin}, Key: "key"})
	}
	if h.random.IntN(2) == 0 {
		m.backups = h.dir
		m.backUp(true)
		m.backups = ""
	}
	return hasUsers
}

func (h *history) checkRecover() {
	m := &machine{t: h, data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}}
	defer func() { // The next command sees only the history's backups.
		for path := range m.holds {
			testenv.Must(h, os.RemoveAll(path))
		}
	}()
	hadUsers := h.random.IntN(3) == 0 && h.restartEmpty(m)
	a := h.followAdvice(h.source("s1"), func(a *attempt) (string, error) {
		out, err := m.recover(folderMargin, []string{a.source}, a.exclude)
		if err != nil && strings.Contains(err.Error(), "--allow-logins-off") {
			m.allowLoginsOff = true
			return m.recover(folderMargin, []string{a.source}, a.exclude)
		}
		return out, err
	})
	if a.err != nil && strings.Contains(a.err.Error(), "and run seqctl restore") {
		return // checkVerifyAndRestore follows that advice.
	}
	testenv.Must(h, a.err)
	if says := m.allowLoginsOff; says && h.prod.user != "" || !says && h.prod.user == "" && hadUsers {
		h.Fatalf("logins: the user is %q, and the node had users: %v: %+v", h.prod.user, hadUsers, a)
	}
	m.run(func(st *state.State, _ *disk.Store) {
		opened := map[uint64]terms.Seq{}
		for key := range modelKeys {
			if k, ok := keyIn(st.Spaces(), key); ok && st.Owns(k) {
				opened[key] = st.Value(k)
				if rec, ok := st.Keys.Get(k); ok {
					opened[key] = st.MostIssued(rec)
				}
			}
		}
		if path := h.pick(func(s *saved) bool {
			return s.of == h.prod && s.set == "s2" && !s.damaged && s.moves > st.MovesEnded &&
				slices.ContainsFunc(slices.Collect(maps.Keys(s.keys)), func(key uint64) bool { return opened[key] != 0 })
		}); path != "" && !slices.Contains(a.exclude, path) {
			h.Fatalf("s1 has taken back keys that %s shows in s2", path)
		}
		h.checkRules(a, &st.Meta, opened)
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
			h.checkRenamedNode()
			h.checkWrongFile()
			h.checkLostSet()
			h.checkRecover()
			if seed%restoreEvery == 0 {
				h.checkVerifyAndRestore()
			}
		})
	}
}

func TestAllCommandsKeepTheRulesOfRecovery(t *testing.T) {
	testenv.Slow(t)
	checkHistories(t, 0, 240, 48)
}

func TestAllCommandsKeepTheRulesOfRecoveryInManyHistories(t *testing.T) {
	testenv.Long(t)
	checkHistories(t, 240, 300, 1)
}
