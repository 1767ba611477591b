package recovercmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// uncommit leaves the data directory as a recovery does that is killed just after it has saved its result.
func (m *machine) uncommit() {
	built := m.data + ".built"
	m.must(os.Rename(m.data, built))
	m.must(os.MkdirAll(filepath.Join(m.data, "recovery.tmp"), 0o700))
	m.must(os.Rename(built, filepath.Join(m.data, "recovery.tmp", "new")))
}

func (m *machine) mustRecover(want terms.Seq, given ...string) {
	m.t.Helper()
	if out, err := m.recover(1000, given, nil); err != nil || m.holds[m.data][0] != want {
		m.t.Fatalf("uid 0 is at %d, want %d: %v\n%s", m.holds[m.data][0], want, err, out)
	}
}

func TestEachPlaceAloneKnowsOfTheRecoveries(t *testing.T) {
	for _, kind := range []string{"file", "link", "folder", "bucket", "backup_dir"} {
		t.Run(kind, func(t *testing.T) {
			m, backup := machineWithBackup(t)
			source := backup[0]
			switch kind {
			case "link":
				source = filepath.Join(t.TempDir(), "latest")
				m.must(os.Symlink(backup[0], source))
			case "folder":
				source = filepath.Dir(source)
			case "bucket":
				server := servers.StartMemoryBucket(t)
				content, err := os.ReadFile(source)
				m.must(err)
				server.Put("manual.seqbackup", content)
				source = server.URL
			}
			for want := terms.Seq(1060); want < 4000; want += 1000 {
				m.mustRecover(want, source)
				m.lose(m.data)
				if kind == "backup_dir" {
					source = m.backups
				} else {
					m.lose(m.backups)
				}
			}
		})
	}
}

func TestInterruptedRecoveryAddsNoMargin(t *testing.T) {
	m, backup := machineWithBackup(t)
	m.mustRecover(1060, backup...)
	m.uncommit()
	m.mustRecover(1060, backup...)
	m.lose(m.data)
	m.mustRecover(2060, backup...)
}

func TestRecoveryThatCannotSaveItsResultChangesNothing(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 60, 0)
	backup, server := m.backUp(false), servers.StartMemoryBucket(t)
	server.Refuse("PUT", "", "AccessDenied")
	m.backups = server.URL
	if _, err := m.recover(1000, []string{backup}, nil); !strings.Contains(fmt.Sprint(err), "nothing was changed: make that place writable") {
		t.Fatal(err)
	}
	m.run(func(*state.State, *disk.Store) {})
	if left, _ := os.ReadDir(filepath.Dir(backup)); len(left) != 1 || m.holds[m.data][0] != 60 {
		t.Errorf("uid 0 is at %d, beside %v", m.holds[m.data][0], left)
	}
}

// recoverAll recovers both Sets after the loss of all stores, and returns their states.
func (h *history) recoverAll() (all []*state.State) {
	var running []*state.Meta
	for i, exclude := range [][]string{{"s2"}, nil} {
		m := &machine{t: h, set: fmt.Sprint("s", i+1), data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}, otherSets: running}
		if out, err := m.recover(folderMargin, []string{h.dir}, exclude); err != nil {
			h.Fatalf("%v\n%s", err, out)
		}
		m.run(func(st *state.State, _ *disk.Store) {
			copied := state.New(state.NewMapKeys())
			copied.Meta = st.Clone()
			for uid := range len(counters{}) {
				if rec, ok := st.Keys.Get(uidKey(st, uid)); ok {
					copied.Keys.Put(uidKey(st, uid), rec)
				}
			}
			all, running = append(all, copied), append(running, &copied.Meta)
		})
	}
	return all
}

func TestSetsThatAreLostTogetherEachGetOneMargin(t *testing.T) {
	for _, missesMigration := range []bool{false, true} {
		h := newHistory(t, 0)
		l := h.prod
		for uid := range uint64(3) {
			l.set(uid, 7)
		}
		h.backUp(l, 0)
		h.migrate(l, 1)
		h.backUp(l, 1)
		if missesMigration {
			h.migrate(l, 2)
		}
		h.backUp(l, 0)
		for disaster := terms.Seq(1); disaster <= 3; disaster++ {
			for i, st := range h.recoverAll() {
				if used, want := st.Value(uidKey(st, i)), disaster*folderMargin; used != want+7 || st.Untouched != want {
					t.Errorf("in disaster %d, s%d has a key at %d, and new keys at %d", disaster, i+1, used, st.Untouched)
				}
			}
		}
	}
}

// Keys may have migrated to the recovered s2 after all backups, and new ones have then started above its margin.
func TestUnusedKeysStartAboveTheMarginOfAnotherLostSet(t *testing.T) {
	const earlier = 50_000
	h := newHistory(t, 0)
	l := h.prod
	l.set(0, 7)
	h.migrate(l, 1)
	l.sets[1].Untouched, l.sets[1].Margins = earlier, earlier
	h.backUp(l, 0)
	h.backUp(l, 1)
	first := h.recoverAll()[0]
	if used := first.Value(uidKey(first, 0)); used != 7+folderMargin || first.Untouched != earlier+folderMargin {
		t.Errorf("a used key is at %d, and new keys at %d", used, first.Untouched)
	}
}

func TestResultOfOldDataDoesNotHideAMigration(t *testing.T) {
	h := newHistory(t, 0)
	h.backUp(h.prod, 0)
	m := &machine{t: h, data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}}
	_, err := m.recover(folderMargin, []string{h.dir}, []string{"s2"})
	m.must(err)
	m.lose(m.data)

	// A Set that the first one has never heard of turns out to have some of its keys.
	h.migrate(h.prod, 1)
	h.prod.sets[1].Genesis.Set = "s3"
	h.backUp(h.prod, 1)
	if _, err := m.recover(folderMargin, []string{h.dir}, []string{"s2"}); !strings.Contains(fmt.Sprint(err), "--exclude s3") {
		t.Error(err)
	}
}
