package recovercmd

import (
	"bytes"
	"cmp"
	"context"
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
	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// counters holds the highest number that a copy may have issued for each of a few uids.
type counters [4]terms.Seq

// machine is a stopped node with real files, and a model of what each of them holds.
type machine struct {
	// otherSets is what the other Sets answer to a recovery.
	otherSets      []*state.Meta
	allowLoginsOff bool
	t              rapid.TB
	data, backups  string
	// cluster and set are the names of the cluster and the Set, if those are not c and s1.
	cluster, set string
	// elsewhere holds the operator's backups, each in a directory of its own.
	elsewhere string
	// holds maps the path of each copy to its counters, also after the copy is damaged.
	holds   map[string]counters
	damaged map[string]bool
	written int
	// flags are passed to each recovery. They may only be those of --counters.
	flags []string
}

func newMachine(t rapid.TB, root string) *machine {
	m := &machine{
		t: t, data: filepath.Join(root, "data"), backups: filepath.Join(root, "backups"), elsewhere: filepath.Join(root, "elsewhere"),
		holds: map[string]counters{}, damaged: map[string]bool{},
	}
	m.bootstrap()
	return m
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) bootstrap() {
	m.written++
	id := fmt.Sprint("bootstrap", m.written)
	g := state.Genesis{Cluster: "c", ClusterID: id, Set: "s1", BootstrapID: id, Sections: 4, Spaces: terms.DefaultSpaces()}
	m.apply(g.OwningAll(), state.SetVersion{Version: state.MaxVersion})
}

func (m *machine) apply(commands ...state.Command) {
	m.run(func(st *state.State, _ *disk.Store) {
		for _, c := range commands {
			if rep := st.Apply(st.Applied+1, c); rep.Refusal != state.OK {
				m.t.Fatalf("%T: %v %s", c, rep.Refusal, rep.Detail)
			}
		}
	})
}

func uidKey(st *state.State, uid int) terms.Key {
	key, _ := st.Spaces()[0].UID(uint64(uid))
	return key
}

// run opens the node's data, lets use change it, and notes what it holds afterwards.
func (m *machine) run(use func(*state.State, *disk.Store)) {
	d, err := disk.OpenDir(m.data, disk.Identity{Cluster: cmp.Or(m.cluster, "c"), Set: cmp.Or(m.set, "s1"), Node: "n1"}, disk.Options{})
	m.must(err)
	defer func() { m.must(d.Close()) }()
	st := state.New(d.State)
	applied, meta, err := d.State.Load()
	m.must(err)
	if meta != nil {
		st.Meta, st.Applied = *meta, applied
	}
	use(st, d.State)
	st.Applied++
	d.State.Commit(st.Applied, &st.Meta)
	m.must(d.State.Flush(context.Background(), st.Applied, &st.Meta))
	m.must(d.SaveIdentity(func(id *disk.Identity) { id.ClusterID, id.BootstrapID = st.Genesis.ClusterID, st.Genesis.BootstrapID }))
	var now counters
	for uid := range now {
		key := uidKey(st, uid)
		now[uid] = st.Value(key)
		if rec, ok := st.Keys.Get(key); ok {
			m.must(state.CheckKey(st, key, rec, st.Keys.Gaps(key)))
			now[uid] = st.MostIssuedIn(key.Space, rec)
		}
	}
	m.holds[m.data] = now
}

// advance issues numbers for a uid, and leaves some more reserved.
func (m *machine) advance(uid int, by, reserved terms.Seq) {
	from := m.holds[m.data][uid]
	m.run(func(st *state.State, _ *disk.Store) {
		key := uidKey(st, uid)
		rec := state.Record{Floor: from + by, Bound: from + by + reserved, Margins: st.Margins}
		if reserved > 0 {
			section := &st.Sections[key.Section(st.Genesis.Sections)]
			section.Epoch++
			rec.Epoch = section.Epoch
		}
		gaps := st.Gaps(key)
		rec.GapAtFloor = len(gaps) > 0 && gaps[len(gaps)-1].To == rec.Floor
		st.Keys.Put(key, rec)
		st.Keys.PutGaps(key, gaps)
	})
}

// runningStore lets package backup treat an open data directory as a running store.
type runningStore struct {
	st   *state.State
	keys *disk.Store
}

func (s runningStore) Status() raftnode.Status { return raftnode.Status{Applied: s.st.Applied} }

func (s runningStore) Coverage(bool) (state.Coverage, bool) {
	return s.st.Coverage(growth.Reading{}, time.Now()), true
}

func (s runningStore) Backup(context.Context) (time.Time, io.ReadCloser, error) {
	view, err := s.keys.Snapshot(s.st.Applied, &s.st.Meta)
	if err != nil {
		return time.Time{}, nil, err
	}
	defer view.Close()
	var b bytes.Buffer
	_, err = snapshots.Write(&b, view)
	return time.Now(), io.NopCloser(&b), err
}

func (m *machine) backUp(scheduled bool) string {
	m.written++
	path := filepath.Join(m.elsewhere, fmt.Sprint(m.written), "manual.seqbackup")
	if scheduled {
		path = filepath.Join(m.backups, fmt.Sprintf("s1-n1-%03d.seqbackup", m.written))
	}
	m.must(os.MkdirAll(filepath.Dir(path), 0o700))
	m.run(func(st *state.State, keys *disk.Store) {
		m.must(backup.File(path, func(w io.Writer) error {
			_, err := backup.Write(context.Background(), w, "s1", runningStore{st, keys})
			return err
		}))
	})
	m.holds[path] = m.holds[m.data]
	return path
}

// damage flips a bit of a backup, counting from its end, or truncates the state file of the data
// directory.
func (m *machine) damage(path string, at int) {
	m.damaged[path] = true
	if path == m.data {
		m.must(os.Truncate(filepath.Join(path, format.StateFile), 100))
		return
	}
	b, err := os.ReadFile(path)
	m.must(err)
	b[len(b)-1-at%len(b)] ^= 1
	m.must(os.WriteFile(path, b, 0o600))
}

func (m *machine) lose(dir string) {
	m.must(os.RemoveAll(dir))
	maps.DeleteFunc(m.holds, func(path string, _ counters) bool { return strings.HasPrefix(path, dir) })
	maps.DeleteFunc(m.damaged, func(path string, _ bool) bool { return strings.HasPrefix(path, dir) })
}

func (m *machine) canRun() bool {
	_, exists := m.holds[m.data]
	return exists && !m.damaged[m.data]
}

// recover runs the command, and returns what it has printed.
func (m *machine) recover(margin recovery.MarginFlag, given, exclude []string) (string, error) {
	r := OfStore(&config.StoreSvr{
		Cluster: cmp.Or(m.cluster, "c"), Set: cmp.Or(m.set, "s1"), Node: "n1", RaftAdvertise: "127.0.0.1:1",
		Data: m.data, BackupDir: m.backups, Sections: 4, SpaceList: terms.DefaultSpaces(),
	})
	r.backups, r.exclude, r.margin, r.yes, r.noStart, r.allowLoginsOff = given, exclude, margin, true, true, m.allowLoginsOff
	r.others.presumed = m.otherSets
	var out strings.Builder
	cmd := &cobra.Command{}
	r.counters.Declare(cmd.Flags())
	m.must(cmd.ParseFlags(m.flags))
	cmd.SetContext(context.Background())
	cmd.SetErr(&out)
	if _, err := r.Prepare(cmd); err != nil {
		return out.String(), err
	}
	delete(m.damaged, m.data)
	m.run(func(*state.State, *disk.Store) {})
	return out.String(), nil
}

var advisedExclusion = regexp.MustCompile(`--exclude ([^\s,]+)`)

// recoverAndCheck recovers, follows the advice of a refusal, and checks the rule of recovery.
func (m *machine) recoverAndCheck(margin recovery.MarginFlag, given []string) {
	visible := maps.Clone(m.holds)
	maps.DeleteFunc(visible, func(path string, _ counters) bool {
		return strings.HasPrefix(path, m.elsewhere) && !slices.Contains(given, path)
	})
	lacksSource := len(given) == 0 && !m.canRun() || slices.ContainsFunc(given, func(path string) bool { return m.damaged[path] })
	out, err := m.recover(margin, given, nil)
	if err != nil && !lacksSource {
		var exclude []string
		for _, match := range advisedExclusion.FindAllStringSubmatch(err.Error(), -1) {
			if !m.damaged[match[1]] {
				m.t.Fatalf("the refusal blames an intact copy: %v", err)
			}
			exclude = append(exclude, match[1])
			delete(visible, match[1])
		}
		out, err = m.recover(margin, given, exclude)
	}
	if (err != nil) != lacksSource {
		m.t.Fatalf("a usable source is missing: %v, but the result is: %v\n%s", lacksSource, err, out)
	}
	if err != nil {
		return
	}
	// This includes the damaged copies that the command has passed over by itself.
	for path, before := range visible {
		for uid, now := range m.holds[m.data] {
			if now < before[uid]+terms.Seq(margin) {
				m.t.Fatalf("uid %d is at %d, but %s had %d, and the margin is %d\n%s", uid, now, path, before[uid], margin, out)
			}
		}
	}
}

func TestNoCounterEndsBelowAVisibleCopy(t *testing.T) {
	testenv.Slow(t)
	base := cluster.MemoryDir(t)
	property.Check(t, func(t *rapid.T) {
		root := filepath.Join(base, "machine")
		defer os.RemoveAll(root)
		m := newMachine(t, root)
		pick := func(t *rapid.T, wanted func(path string) bool) string {
			paths := slices.DeleteFunc(slices.Sorted(maps.Keys(m.holds)), func(path string) bool { return !wanted(path) })
			if len(paths) == 0 {
				t.Skip("there is no such copy")
			}
			return rapid.SampledFrom(paths).Draw(t, "copy")
		}
		running := func(action func(*rapid.T)) func(*rapid.T) {
			return func(t *rapid.T) {
				if !m.canRun() {
					t.Skip("the node has no data")
				}
				action(t)
			}
		}
		advance := running(func(t *rapid.T) {
			by := rapid.SampledFrom([]terms.Seq{1, 700, 50_000_000}).Draw(t, "by")
			m.advance(rapid.IntRange(0, len(counters{})-1).Draw(t, "uid"), by, rapid.SampledFrom([]terms.Seq{0, 10_000}).Draw(t, "reserved"))
		})
		backUp := running(func(t *rapid.T) { m.backUp(rapid.Bool().Draw(t, "scheduled")) })
		margin := rapid.SampledFrom([]recovery.MarginFlag{1, 1000, 2_000_000})
		t.Repeat(map[string]func(*rapid.T){
			"advance": advance,
			"back up": backUp,
			"advance and back up": func(t *rapid.T) {
				advance(t)
				backUp(t)
			},
			"damage": func(t *rapid.T) {
				m.damage(pick(t, func(path string) bool { return !m.damaged[path] }), rapid.IntRange(0, 2000).Draw(t, "at"))
			},
			"lose a disk": func(t *rapid.T) { m.lose(rapid.SampledFrom([]string{m.data, m.backups}).Draw(t, "disk")) },
			"start again at 1": func(*rapid.T) {
				m.lose(m.data)
				m.bootstrap()
			},
			"recover": func(t *rapid.T) { m.recoverAndCheck(margin.Draw(t, "margin"), nil) },
			"recover from a backup": func(t *rapid.T) {
				given := pick(t, func(path string) bool { return path != m.data })
				if rapid.Bool().Draw(t, "without the data") {
					m.lose(m.data)
				}
				m.recoverAndCheck(margin.Draw(t, "margin"), []string{given})
			},
		})
	})
}

func TestRepeatedRecoveriesAddEachMarginOnce(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 57, 0)
	for want := terms.Seq(1057); want < 4000; want += 1000 {
		m.backUp(true)
		_, err := m.recover(1000, nil, nil)
		testenv.Must(t, err)
		if got := m.holds[m.data][0]; got != want {
			t.Fatalf("the counter is at %d, want %d", got, want)
		}
	}
}

func TestRecoveryPassesOverADamagedBackupThatALaterOneContinues(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.damage(m.backUp(true), 0)
	m.backUp(true)
	if out, err := m.recover(1, nil, nil); err != nil || !strings.Contains(out, "continues it") {
		t.Fatal(out, err)
	}
}

func TestRecoveryKeepsTheSpacesThatAnEarlierOneLost(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	addSpace := func(name string) {
		m.apply(state.AddSpace{Space: terms.Space{ID: terms.DefaultSpaces()[1].ID + 1, Name: name, Kind: terms.KindName}})
		m.run(func(st *state.State, _ *disk.Store) {
			key, err := st.Spaces()[2].NameKey("room")
			m.must(err)
			st.Keys.Put(key, state.Record{Floor: 5, Bound: 5, Margins: st.Margins})
		})
	}
	recoverOld := func(old string) {
		m.lose(m.data)
		m.lose(m.backups)
		_, err := m.recover(1, []string{old}, nil)
		m.must(err)
	}
	old := m.backUp(false)
	addSpace("chat")
	newest := m.backUp(false)

	recoverOld(old)
	var mapVersion uint64
	m.run(func(st *state.State, _ *disk.Store) { mapVersion = st.Published.Map.Version })
	_, err := m.recover(1, []string{newest}, nil)
	m.must(err)
	m.run(func(st *state.State, _ *disk.Store) {
		if spaces := st.Spaces(); len(spaces) != 3 || st.Published.Map.Version < mapVersion+1000 {
			t.Errorf("spaces %v at version %d, after version %d", spaces, st.Published.Map.Version, mapVersion)
		}
	})

	recoverOld(old)
	addSpace("orders")
	if _, err := m.recover(1, []string{newest}, nil); err == nil || !strings.Contains(err.Error(), "has counters in space chat") {
		t.Errorf("two spaces with one ID were merged: %v", err)
	}
}

func TestSetWithoutAnyBackupNeedsItsNameAndAMargin(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 57, 0)
	m.backUp(true)
	m.lose(m.data)
	if _, err := m.recover(1000, nil, []string{"s1"}); !strings.Contains(fmt.Sprint(err), "--backup "+m.backups) {
		t.Errorf("beside a backup: %v", err)
	}
	m.lose(m.backups)
	for margin, exclude := range [][]string{{"s1"}, nil} {
		if _, err := m.recover(recovery.MarginFlag(margin), nil, exclude); !strings.Contains(fmt.Sprint(err), status.NoBackupRunbook) {
			t.Errorf("with the margin %d, excluding %q: %v", margin, exclude, err)
		}
	}
	out, err := m.recover(1000, nil, []string{"s1"})
	if err != nil || m.holds[m.data] != (counters{1000, 1000, 1000, 1000}) || !strings.Contains(out, "only the margin protects") {
		t.Errorf("the counters are %v: %v\n%s", m.holds[m.data], err, out)
	}
}

func TestRecoveryPassesTheVersionsAndLogoutsThatItsBackupLacks(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	versions := func() (all []uint64) {
		m.run(func(st *state.State, _ *disk.Store) {
			all = []uint64{st.RouteVersion, uint64(st.NextSession), uint64(st.Sections[0].Epoch), st.Published.Map.Version, st.Users.Version}
		})
		return all
	}
	m.apply(state.PutUser{User: access.User{Name: "admin", Role: access.Admin}, Key: "key"})
	saved := m.backUp(false)
	for range 2 {
		m.apply(state.Close{Reason: "its data is stale"}, state.Reopen{Margin: 1})
	}
	cached, lost := versions(), time.Now()
	m.lose(m.data)
	_, err := m.recover(100, []string{saved}, nil)
	m.must(err)
	m.run(func(st *state.State, _ *disk.Store) {
		if st.Users.Logouts["admin"] < lost.UnixNano() {
			t.Error("a cookie that was logged out after the backup is valid again")
		}
	})
	for i, now := range versions() {
		if now <= cached[i] {
			t.Errorf("version %d is %d, which a node that has seen %d would ignore", i, now, cached[i])
		}
	}
}
