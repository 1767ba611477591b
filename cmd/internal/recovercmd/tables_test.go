package recovercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const tableMargin = 5000

// useTable makes the next recoveries take the uids from a file with the given contents.
func (m *machine) useTable(text string, flags ...string) {
	path := filepath.Join(filepath.Dir(m.data), "last.csv")
	m.must(os.WriteFile(path, []byte(text), 0o600))
	m.flags = append([]string{"--counters", "uid=" + path}, flags...)
}

// ageTable moves the date of the file back, and returns it.
func (m *machine) ageTable(by time.Duration) string {
	exported := time.Now().Add(-by)
	m.must(os.Chtimes(strings.TrimPrefix(m.flags[1], "uid="), exported, exported))
	return exported.UTC().Format(time.RFC3339)
}

// machineWithBackup has lost its data. In its backup, uid 0 is at 60, and uid 1 at 7.
func machineWithBackup(t *testing.T, commands ...state.Command) (m *machine, backup []string) {
	m = newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 60, 0)
	m.advance(1, 7, 0)
	m.apply(commands...)
	backup = []string{m.backUp(false)}
	m.lose(m.data)
	return m, backup
}

func TestRecoveryContinuesFromTheGreaterOfFileAndBackup(t *testing.T) {
	for name, c := range map[string]struct {
		file  string
		flags []string
		want  counters
		says  string
	}{
		"a current file": {
			file: "uid,last_seq\n0,62\n1,7\n2,3\n", want: counters{62, 7, 3},
			says: "1 keys are new, 1 ahead of the backup, 1 unchanged, 0 behind, and 0 absent",
		},
		"several rows for a key": {file: "0\t61\n1\t7\n0\t70\n00\t65\n2\t0\n", want: counters{70, 7}},
		"accepted differences":   {file: "0,59\n", flags: []string{"--accept", "2"}, want: counters{60, 7}, says: "1 behind, and 1 absent"},
		"UTF-16":                 {file: "\xff\xfe0\x00,\x006\x001\x00\r\x00\n\x001\x00,\x007\x00\r\x00\n\x00", want: counters{61, 7}},
		"the next numbers":       {file: "uid,n\n0,62\n1,8\n", flags: []string{"--next-column", "n"}, want: counters{61, 7}},
		"exactly the margin":     {file: "0,5060\n1,7\n2,5000\n", want: counters{5060, 7, 5000}},
	} {
		t.Run(name, func(t *testing.T) {
			m, backup := machineWithBackup(t)
			m.useTable(c.file, c.flags...)
			out, err := m.recover(tableMargin, backup, nil)
			if err != nil || m.holds[m.data] != c.want || !strings.Contains(out, c.says) {
				t.Fatalf("the counters are %v, want %v: %v\n%s", m.holds[m.data], c.want, err, out)
			}
			m.run(func(st *state.State, _ *disk.Store) {
				name, _ := st.Spaces()[1].NameKey("unused")
				if gaps := st.Gaps(uidKey(st, 0)); len(gaps) > 0 || st.Value(name) != tableMargin {
					t.Errorf("the gaps are %v, and another space starts at %d", gaps, st.Value(name))
				}
			})
		})
	}
}

func TestRecoveryRaisesTheDataOfAnOlderReleaseAndTakesAFile(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 60, 0)
	m.run(func(st *state.State, _ *disk.Store) { st.Version = 2 })
	backup := []string{m.backUp(false)}
	m.lose(m.data)
	m.useTable("0,62\n")
	if out, err := m.recover(tableMargin, backup, nil); err != nil || m.holds[m.data] != (counters{62}) {
		t.Fatalf("the counters are %v: %v\n%s", m.holds[m.data], err, out)
	}
	m.run(func(st *state.State, _ *disk.Store) {
		if st.ClusterVersion() != state.MinVersion || len(st.Recovery.Restores) != 1 {
			t.Errorf("cluster version %d, with the restores %v", st.ClusterVersion(), st.Recovery.Restores)
		}
	})
}

func TestRecoveryRefusesALikelyWrongFileAndChangesNothing(t *testing.T) {
	const good = "0,60\n1,7\n"
	for name, c := range map[string]struct {
		file     string
		flags    []string
		commands []state.Command
		says     string
	}{
		"empty":             {file: "", says: "it is empty"},
		"only a header":     {file: "uid,last_seq\n", flags: []string{"--accept", "2"}, says: "last.csv"},
		"cut within a row":  {file: "1,7\n0,6", says: "line break"},
		"cut after a row":   {file: "0,60\n", says: "lacks 1 keys that have issued numbers (uid 1 has no row in the file and 7 in the backup)"},
		"outdated":          {file: "0,59\n1,7\n", says: "behind the backup for 1 keys (uid 0 has 59 in the file and 60 in the backup)"},
		"another count":     {file: "0,59\n1,7\n", flags: []string{"--accept", "1000"}, says: "pass --accept 1,"},
		"another space":     {file: "7,1\n8,1\n", says: "lacks 2 keys"},
		"names":             {file: good + "alice:bob,3\n", says: "line 3"},
		"an invalid number": {file: good + "2,NULL\n", says: "line 3"},
		"a column of times": {file: "0,1798761600\n1,1798761601\n", says: "pass --margin 1798761594"},
		"above the margin":  {file: good + "2,5001\n", says: "pass --margin 5001"},
		"an unknown space":  {file: good, flags: []string{"--counters", "chat=recover.go"}, says: "no such space"},
		"the generators":    {file: good, flags: []string{"--counters", "conv=recover.go"}, says: "ID generators"},
		"a space twice":     {file: good, flags: []string{"--counters", "uid=recover.go"}, says: "twice"},
		"no space":          {file: good, flags: []string{"--counters", "last.csv"}, says: "want SPACE=FILE"},
		"a pipe":            {file: good, flags: []string{"--counters", "chat=-"}, says: "not a regular file"},
		"a space of Snowflakes": {
			file: good, flags: []string{"--counters", "ids=recover.go"}, says: "Snowflake workers",
			commands: []state.Command{
				state.AddSpace{Space: terms.Space{Name: "ids", Kind: terms.KindName}},
				state.SetWorkers{Space: "ids", Workers: terms.Workers{From: 0, To: 512}},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, backup := machineWithBackup(t, c.commands...)
			m.useTable(c.file, c.flags...)
			if out, err := m.recover(tableMargin, backup, nil); err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %v, want %q\n%s", err, c.says, out)
			}
			written, _ := filepath.Glob(filepath.Join(filepath.Dir(backup[0]), "s1-n1-*"))
			if hasStoreFiles(m.data) || len(written) > 0 {
				t.Errorf("the refusal has left data or the result %v", written)
			}
		})
	}
}

// A resident key stands at 0 in the stores until it has used up its first range.
func TestRecoveryMissesAKeyThatHasOnlyAReservation(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 0, 10_000)
	m.advance(1, 0, 10_000)
	m.useTable("0,50\n")
	_, err := m.recover(tableMargin, nil, nil)
	if says := fmt.Sprint(err); !strings.Contains(says, "lacks 1 keys") || !strings.Contains(says, "ID generators") {
		t.Fatal(says)
	}
	m.useTable("0,50\n1,7\n")
	out, err := m.recover(tableMargin, nil, nil)
	if err != nil || m.holds[m.data] != (counters{10_000, 10_000}) || !strings.Contains(out, "0 keys are new, 2 ahead") {
		t.Errorf("the counters are %v: %v\n%s", m.holds[m.data], err, out)
	}
}

// The file may come from a database that lags, and no copy shows how much of the range was used.
func TestInboxNeverContinuesBelowItsReservedRange(t *testing.T) {
	for _, hasPendingMargin := range []bool{false, true} {
		m := newMachine(t, cluster.MemoryDir(t))
		m.advance(0, 0, 10_000)
		m.advance(1, 0, 10_000)
		if hasPendingMargin {
			_, err := m.recover(tableMargin, nil, nil)
			m.must(err)
		}
		m.useTable("0,100\n1,10007\n")
		for range 2 {
			if out, err := m.recover(tableMargin, nil, nil); err != nil || m.holds[m.data] != (counters{10_000, 10_007}) {
				t.Fatalf("the counters are %v: %v\n%s", m.holds[m.data], err, out)
			}
		}
		m.run(func(st *state.State, _ *disk.Store) {
			want := []state.Gap{{From: 101, To: 10_000, Cause: state.CauseRestore}}
			if gaps := st.Gaps(uidKey(st, 0)); !slices.Equal(gaps, want) || len(st.Gaps(uidKey(st, 1))) > 0 {
				t.Errorf("the gaps are %v and %v", gaps, st.Gaps(uidKey(st, 1)))
			}
		})
	}
}

func TestRecoveryTakesTheSameFileAgainOnlyUntilItsKeysAreUsed(t *testing.T) {
	m, backup := machineWithBackup(t)
	m.useTable("0,62\n1,7\n")
	time.Sleep(2 * recovery.FileTimeTick)
	for range 2 {
		_, err := m.recover(tableMargin, backup, nil)
		m.must(err)
	}
	m.advance(1, 0, 10_000)
	if _, err := m.recover(tableMargin, backup, nil); !strings.Contains(fmt.Sprint(err), "behind the backup for 1 keys") {
		t.Fatal(err)
	}
	m.useTable("0,62\n1,50\n")
	if out, err := m.recover(tableMargin, backup, nil); err != nil || m.holds[m.data] != (counters{62, 10_007}) {
		t.Errorf("the counters are %v: %v\n%s", m.holds[m.data], err, out)
	}
}

func TestRecoveryRefusesAFileThatIsOlderThanTheData(t *testing.T) {
	m, backup := machineWithBackup(t)
	m.useTable("0,62\n1,7\n")
	date := m.ageTable(72 * time.Hour)
	out, err := m.recover(tableMargin, backup, nil)
	says := fmt.Sprint(err)
	if !strings.Contains(says, "is older than the data of") || strings.Contains(says, "--accept") || !strings.Contains(out, "dated "+date) {
		t.Errorf("%s\n%s", says, out)
	}
}

func TestRecoveryThatForgotTheFileNeedsANewExport(t *testing.T) {
	m, backup := machineWithBackup(t)
	_, err := m.recover(tableMargin, backup, nil)
	m.must(err)
	m.useTable("0,62\n1,7\n")
	m.ageTable(time.Hour)
	if out, err := m.recover(tableMargin, nil, nil); !strings.Contains(fmt.Sprint(err), "older than the restore of") {
		t.Errorf("%v\n%s", err, out)
	}
	m.useTable("0,62\n1,7\n")
	if out, err := m.recover(tableMargin, nil, nil); err != nil || m.holds[m.data] != (counters{62, 7}) {
		t.Errorf("the counters are %v: %v\n%s", m.holds[m.data], err, out)
	}
}

func TestFileServesASetOnceUnlessThatRecoveryWasInterrupted(t *testing.T) {
	for name, c := range map[string]struct {
		// age is that of the file, which is negative if the database's clock is ahead.
		age time.Duration
		// rows has no key that the result keeps, if it is set.
		rows        string
		interrupted bool
	}{
		"a finished recovery":     {},
		"a clock that is ahead":   {age: -time.Hour},
		"a file without any keys": {rows: "3,0\n"},
		"an interrupted recovery": {interrupted: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, cluster.MemoryDir(t))
			backup := []string{m.backUp(false)}
			m.useTable(cmp.Or(c.rows, "0,62\n"))
			m.ageTable(c.age)
			m.lose(m.data)
			_, err := m.recover(tableMargin, backup, nil)
			m.must(err)
			if c.interrupted {
				m.uncommit()
			} else {
				m.lose(m.data)
			}
			if _, err := m.recover(tableMargin, backup, nil); c.interrupted == strings.Contains(fmt.Sprint(err), "has served") || c.interrupted && err != nil {
				t.Error(err)
			}
		})
	}
}

func TestFileThatServedAnEarlierReleaseIsRefused(t *testing.T) {
	m, backup := machineWithBackup(t)
	m.useTable("0,62\n1,7\n")
	info, err := os.Stat(strings.TrimPrefix(m.flags[1], "uid="))
	m.must(err)
	for set, refused := range map[string]bool{"s1": true, "s2": false} {
		journal := fmt.Sprintf(`[{"time_ms":1,"cluster":"c","target_id":"bootstrap1","margin":5,"sets":[%q],"exports":[%d]}]`, set, info.ModTime().UnixNano())
		copied := filepath.Join(t.TempDir(), "copy")
		m.must(os.CopyFS(copied, os.DirFS(filepath.Dir(backup[0]))))
		m.must(os.WriteFile(filepath.Join(copied, ".seqsvr-restores.json"), []byte(journal), 0o600))
		m.lose(m.data)
		m.lose(m.backups)
		if _, err := m.recover(tableMargin, []string{copied}, nil); (err != nil) != refused || refused && !strings.Contains(err.Error(), "has served") {
			t.Errorf("after a recovery of %s: %v", set, err)
		}
	}
}

// The first machine's data shows no use of the file's keys, but the Set has served on another machine since.
func TestOwnDataDoesNotVouchForAFileAfterARecoveryElsewhere(t *testing.T) {
	m, backup := machineWithBackup(t)
	m.useTable("0,62\n1,7\n")
	_, err := m.recover(tableMargin, backup, nil)
	m.must(err)
	other := newMachine(t, cluster.MemoryDir(t))
	other.lose(other.data)
	_, err = other.recover(tableMargin, backup, nil)
	m.must(err)
	if _, err := m.recover(tableMargin, backup, nil); !strings.Contains(fmt.Sprint(err), "may have been used since") {
		t.Error(err)
	}
}

// The manual's last step writes the file again, moments before a backup.
func TestRecoveryRefusesTheLastExportOfAnEarlierRecovery(t *testing.T) {
	for _, lost := range []bool{false, true} {
		m, backup := machineWithBackup(t)
		m.useTable("0,62\n1,7\n")
		_, err := m.recover(tableMargin, backup, nil)
		m.must(err)
		m.useTable("0,62\n1,7\n")
		time.Sleep(50 * time.Millisecond)
		if !lost {
			m.advance(1, 0, 100)
		}
		m.backUp(true)
		if lost {
			m.lose(m.data)
		}
		if out, err := m.recover(tableMargin, backup, nil); !strings.Contains(fmt.Sprint(err), "have been used") {
			t.Errorf("lost %t: %v\n%s", lost, err, out)
		}
		m.useTable("0,62\n1,9\n")
		want := map[bool]counters{true: {62, 9}, false: {62, 107}}[lost]
		if out, err := m.recover(tableMargin, backup, nil); err != nil || m.holds[m.data] != want {
			t.Errorf("lost %t, with a new export: %v\n%s", lost, err, out)
		}
	}
}

func TestNewBackupReplacesAnOldOneOnlyIfTheRecoveryHasCoveredIt(t *testing.T) {
	for _, c := range []struct {
		issued, reserved terms.Seq
		replaced         bool
	}{{tableMargin, 0, true}, {tableMargin + 1, 0, false}, {0, tableMargin, true}, {0, tableMargin + 1, false}} {
		m := newMachine(t, cluster.MemoryDir(t))
		m.advance(0, 60, 0)
		old := m.backUp(false)
		m.advance(0, c.issued, c.reserved)
		unseen := m.backUp(false)
		m.lose(m.data)
		_, err := m.recover(tableMargin, []string{old}, nil)
		m.must(err)
		if err := m.checkReplaces(unseen); (err == nil) != c.replaced {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestNewBackupReplacesAnOldOneWithAReleasedReservation(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.advance(0, 60, 10_000)
	backup := m.backUp(false)
	m.holds[m.data] = counters{60}
	m.advance(0, 1, 0)
	m.must(m.checkReplaces(backup))
}

// checkReplaces says whether seqctl backup would write over an old file.
func (m *machine) checkReplaces(old string) error {
	live, err := recovery.ReadNamed(context.Background(), m.backUp(false), io.Discard)
	m.must(err)
	return live.CheckReplaces(context.Background(), old)
}

func TestRecoveryRefusesAFileForDataThatCannotTakeIt(t *testing.T) {
	m := newMachine(t, cluster.MemoryDir(t))
	m.run(func(st *state.State, _ *disk.Store) {
		chunk := sets.Range{Space: 1, Lo: 1000, Last: 2000}
		st.Genesis.Directory, st.Directory, st.Ranges = false, nil, sets.Without(st.Ranges, chunk)
		st.In[1] = &state.Incoming{Move: 1, Part: 1, Range: chunk, From: "s2", Phase: state.InImporting}
	})
	m.useTable("0,60\n")
	const says = "start or recover the first Set"
	if out, err := m.recover(tableMargin, []string{m.backUp(false)}, nil); err == nil || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v, want %q\n%s", err, says, out)
	}
}

// aboveRanges raises each number to the end of the range that a backup shows for its key.
func (m *machine) aboveRanges(numbers counters, path string) counters {
	f, err := os.Open(path)
	m.must(err)
	defer f.Close()
	_, err = backup.Read(f, func(c backup.Counter) error {
		uid := c.Key.Position()
		numbers[uid] = max(numbers[uid], c.Bound)
		return nil
	})
	m.must(err)
	return numbers
}

// Each history has four disasters. Some recoveries have a file, and each starts from any one backup.
func TestNoStoredNumberRepeatsInAnySeriesOfDisasters(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(100) {
		random, m := testenv.Rand(seed, 10), newMachine(t, cluster.MemoryDir(t))
		var stored counters
		var backups []string
		use := func() {
			for range 2 {
				uid := random.IntN(len(stored))
				m.advance(uid, terms.Seq(1+random.IntN(50)), 0)
				stored[uid] = m.holds[m.data][uid]
			}
		}
		for disaster := range 4 {
			if use(); disaster == 0 || random.IntN(2) == 0 {
				backups = append(backups, m.backUp(false))
			}
			use()
			m.lose(m.data)
			m.flags = nil
			withFile := random.IntN(2) == 0
			if withFile {
				var rows strings.Builder
				for uid, last := range stored {
					fmt.Fprintf(&rows, "%d,%d\n", uid, last)
				}
				m.useTable(rows.String())
			}
			// The results in backup_dir have the recoveries that an old backup lacks.
			from, exact := backups[random.IntN(len(backups))], stored
			results, _ := filepath.Glob(filepath.Join(m.backups, "*"))
			for _, path := range append(results, from) {
				exact = m.aboveRanges(exact, path)
			}
			out, err := m.recover(tableMargin, []string{from}, nil)
			now := m.holds[m.data]
			repeats := slices.ContainsFunc([]int{0, 1, 2, 3}, func(uid int) bool { return now[uid] < stored[uid] })
			if err != nil || repeats || (withFile && now != exact) {
				t.Fatalf("seed %d, disaster %d, file %t: %v after %v: %v\n%s", seed, disaster, withFile, now, stored, err, out)
			}
		}
	}
}
