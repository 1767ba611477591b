package recovercmd

import (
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

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/backup"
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

func (h *history) verify() func(*attempt) (string, error) {
	return func(try *attempt) (string, error) {
		args := []string{"verify", try.source, "--output=table", fmt.Sprint("--margin=", folderMargin)}
		for _, name := range try.exclude {
			args = append(args, "--exclude", name)
		}
		c := exec.CommandContext(h.Context(), testenv.Binary(h, "seqctl"), args...)
		c.Env = []string{}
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

// checkVerify compares seqctl verify with the recoveries of both Sets, and follows the advice of their refusals.
func (h *history) checkVerify() {
	verify := h.verify()
	h.followAdvice(h.dir, func(a *attempt) (string, error) {
		out, err := verify(a)
		if strings.HasPrefix(fmt.Sprint(err), "cluster staging cannot") { // Those of the wanted cluster come first.
			err = nil
		}
		if refusal := h.tryRecoveries(a); (refusal == nil) != (err == nil) {
			h.Fatalf("verify ends with %v, but recover with %v: %+v", err, refusal, a)
		}
		return out, err
	})
}

// tryRecoveries recovers the Sets that seqctl verify covers, and removes the results again.
func (h *history) tryRecoveries(a *attempt) error {
	defer func() {
		all, _ := filepath.Glob(filepath.Join(h.dir, "*"+backup.Suffix))
		for _, path := range all {
			if h.files[path] == nil {
				testenv.Must(h, os.Remove(path))
			}
		}
	}()
	recoverSet := func(set string, exclude []string, running ...*state.Meta) (recovered *state.Meta, err error) {
		m := &machine{t: h, set: set, data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}, otherSets: running}
		if _, err = m.recover(folderMargin, []string{a.source}, exclude); err == nil {
			m.run(func(st *state.State, _ *disk.Store) { recovered = new(st.Clone()) })
		}
		return recovered, err
	}
	first, err := recoverSet("s1", append([]string{"s2"}, a.exclude...))
	if err != nil || a.source != h.dir {
		return err
	}
	hasBackup := false // Without one, a Set that has no keys starts empty.
	for path, s := range h.files {
		hasBackup = hasBackup || s.of.name == "c" && s.set == "s2" && !slices.Contains(a.exclude, path)
	}
	if hasBackup || len(first.Published.Map.Owned("s2")) > 0 {
		_, err = recoverSet("s2", a.exclude, first)
	}
	return err
}

// checkLostSet plans the recovery of the second Set while the first one runs.
func (h *history) checkLostSet() {
	q := recovery.Request{Cluster: "c", Recover: "s2", Sections: 4, Margin: folderMargin, AllowLoginsOff: true}
	q.Survivors = func(base *recovery.Copy, _ []*recovery.Copy) []*state.Meta {
		if base.ID() != h.prod.id {
			return nil
		}
		return []*state.Meta{&h.prod.sets[0].Meta}
	}
	var plan *recovery.Plan
	a := h.followAdvice(h.dir, func(a *attempt) (_ string, err error) {
		survey := &recovery.Survey{Exclude: a.exclude, Notes: io.Discard}
		testenv.Must(h, survey.AddNamed(h.Context(), []string{a.source}))
		q.Exclude = a.exclude
		if plan, err = recovery.Prepare(h.Context(), survey, q, ""); err != nil {
			if strings.Contains(err.Error(), status.NoBackupRunbook) && !strings.Contains(err.Error(), "for cluster c (ID "+h.prod.id+")") {
				a.exclude = append(a.exclude, "s2")
			}
			return "", err
		}
		var out strings.Builder
		plan.Print(&out)
		return out.String(), nil
	})
	testenv.Must(h, a.err)
	opened := map[uint64]terms.Seq{}
	for key := range modelKeys {
		k, exists := keyIn(plan.Settings().Spaces(), key)
		if owns := exists && plan.Settings().Owns(k); owns != (h.prod.owner(key) == 1) {
			h.Fatalf("ownership: s2 has key %d: %t: %+v", key, owns, a)
		}
		for _, c := range plan.Load {
			if h.prod.owner(key) == 1 {
				opened[key] = max(opened[key], folderMargin)
				if saved := h.files[c.Name]; saved != nil {
					opened[key] = max(opened[key], saved.keys[key]+folderMargin)
				}
			}
		}
	}
	h.checkRules(a, plan.Settings(), opened)
}

// checkWrongFile names a backup of staging for the wanted cluster's recovery.
func (h *history) checkWrongFile() {
	wrong := h.pick(func(s *saved) bool { return s.of.name == "staging" && !s.damaged })
	if wrong == "" {
		return
	}
	m := &machine{t: h, data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}}
	if _, err := m.recover(folderMargin, []string{wrong}, nil); !strings.Contains(fmt.Sprint(err), "but this node is configured for") {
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
		}); path != "" && !slices.Contains(a.exclude, path) && !slices.Contains(a.exclude, "s2") {
			h.Fatalf("s1 has taken back keys that %s shows in s2", path)
		}
		h.checkRules(a, &st.Meta, opened)
	})
	// Its margin would hide a shortfall of the next command.
	testenv.Must(h, os.Remove(regexp.MustCompile(`result is in (\S+):`).FindStringSubmatch(a.out)[1]))
}

// checkHistories verifies only some of them, because that starts processes.
func checkHistories(t *testing.T, from, to, verifyEvery uint64) {
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := playHistory(t, seed)
			h.checkRenamedNode()
			h.checkWrongFile()
			h.checkLostSet()
			h.checkRecover()
			if seed%verifyEvery == 0 {
				h.checkVerify()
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
