package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/retention"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
)

// life is a cluster of two Sets, from its bootstrap or restore on.
type life struct {
	name, id string
	sets     [2]*backuptest.Set
	// ancestors are the lives that it has replaced.
	ancestors []*life
	// mark is the max_jump of its first space, which shows whose settings a command has taken.
	mark terms.Seq
}

// saved is the model of a backup.
type saved struct {
	of  *life
	set string
	// uids has the highest number of each uid that the Set owned.
	uids    map[uint64]terms.Seq
	moves   sets.MoveID
	damaged bool
}

// history plays a random history of clusters that write their backups to one directory.
type history struct {
	*testing.T
	random *rand.Rand
	dir    string
	now    time.Time
	lives  int
	// prod is the cluster that the operator wants back.
	prod   *life
	others []*life
	files  map[string]*saved
}

const modelUIDs = uint64(len(counters{}))

func playHistory(t *testing.T, seed uint64) *history {
	h := &history{T: t, random: rand.New(rand.NewPCG(testenv.Seed(1), seed)), dir: t.TempDir(), now: time.Now().Add(-9 * time.Hour), files: map[string]*saved{}}
	h.prod = h.newLife("c")
	h.backUp(h.prod, 0)
	for range 10 + h.random.IntN(30) {
		l := h.prod
		if len(h.others) > 0 && h.random.IntN(3) == 0 {
			l = h.others[h.random.IntN(len(h.others))]
		}
		uid := h.random.Uint64N(modelUIDs)
		switch n := h.random.IntN(44); {
		case n < 12:
			s := l.sets[l.owner(uid)]
			s.UIDs[uid] = l.value(uid) + []terms.Seq{1, 700, 50_000_000}[n%3]
		case n < 26:
			h.backUp(l, n%2)
		case n < 34:
			h.migrate(l, uid)
		case n < 36:
			h.others = append(h.others, h.newLife([]string{"c", "staging"}[n%2]))
		case n < 37: // a rehearsal
			h.others = append(h.others, h.restoreBadly(h.prod))
			h.backUp(h.prod, 0)
		case n < 38:
			h.prod = h.restoreBadly(h.prod)
		default:
			h.files[h.pick(func(*saved) bool { return true })].damaged = true
		}
	}
	if h.random.IntN(3) == 0 {
		h.expireOld()
	}
	// A folder without any intact backup of the wanted cluster leaves nothing to check.
	h.files[h.pick(func(s *saved) bool { return s.of == h.prod && s.set == "s1" })].damaged = false
	for _, path := range slices.Sorted(maps.Keys(h.files)) {
		b, err := os.ReadFile(path)
		testenv.Must(t, err)
		if h.files[path].damaged {
			b[[]int{20, bytes.IndexByte(b, '\n') + 40, len(b) - 3}[h.random.IntN(3)]] ^= 1 // header, metadata, trailer
		} else if h.random.IntN(4) == 0 {
			var packed bytes.Buffer
			w := gzip.NewWriter(&packed)
			_, err := w.Write(b)
			testenv.Must(t, errors.Join(err, w.Close(), os.WriteFile(path+".sha256", []byte("0123  chat\n"), 0o600)))
			b = packed.Bytes()
		}
		testenv.Must(t, os.WriteFile(path, b, 0o600))
	}
	return h
}

// expireOld keeps only the newest backup of each Set, so that migrated keys may be in none.
func (h *history) expireOld() {
	var kept []*saved
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(h.files))) {
		if s := h.files[path]; !slices.ContainsFunc(kept, func(k *saved) bool { return k.of == s.of && k.set == s.set }) {
			kept = append(kept, s)
			continue
		}
		delete(h.files, path)
		testenv.Must(h, os.Remove(path))
	}
}

// pick returns the path of a random backup among the wanted ones, or "".
func (h *history) pick(wanted func(*saved) bool) string {
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(h.files)), func(path string) bool { return !wanted(h.files[path]) })
	if len(paths) == 0 {
		return ""
	}
	return paths[h.random.IntN(len(paths))]
}

func (h *history) newLife(name string) *life {
	h.lives++
	l := &life{name: name, id: fmt.Sprint("life", h.lives), mark: 1e12 + terms.Seq(h.lives)}
	first, second := backuptest.New(name, l.id), backuptest.New(name, l.id)
	second.Genesis.Set, second.Genesis.Founding, second.Genesis.Directory, second.Directory = "s2", l.id+"-s2", false, nil
	testenv.Must(h, first.Directory.CreateSet("s2", []string{testenv.FreeAddr(h)}))
	testenv.Must(h, first.Directory.ConfigureSpace("uid", first.Spaces(), func(s *terms.Space) { s.MaxJump = l.mark }))
	l.sets = [2]*backuptest.Set{first, second}
	l.publish()
	return l
}

func (l *life) publish() {
	d := l.sets[0].Directory
	for _, s := range l.sets {
		s.Published, s.MovesEnded, s.Ranges = d.Published, d.LastMove, sets.Normal(d.Map.Owned(s.Genesis.Set))
	}
}

func rangeOf(uid uint64) sets.Range {
	return sets.Range{Space: terms.DefaultSpaces()[0].ID, Lo: terms.Position(uid), Last: terms.Position(uid)}
}

func (l *life) owner(uid uint64) int {
	return slices.IndexFunc(l.sets[:], func(s *backuptest.Set) bool { return sets.CoverAll(s.Ranges, rangeOf(uid)) })
}

func (l *life) value(uid uint64) terms.Seq {
	s := l.sets[l.owner(uid)]
	return max(s.UIDs[uid], s.Untouched)
}

func (h *history) migrate(l *life, uid uint64) {
	d, from, to := l.sets[0].Directory, l.sets[l.owner(uid)], l.sets[1-l.owner(uid)]
	if n, ok := from.UIDs[uid]; ok {
		to.UIDs[uid] = n
	}
	delete(from.UIDs, uid)
	moved, err := d.Map.Give(rangeOf(uid), from.Genesis.Set, to.Genesis.Set)
	testenv.Must(h, err)
	d.Map, d.LastMove = moved, d.LastMove+1
	l.publish()
}

// restoreBadly returns a cluster that was restored from another, with some counters too low.
func (h *history) restoreBadly(from *life) *life {
	l := h.newLife(from.name)
	l.ancestors = append(slices.Clone(from.ancestors), from)
	s := l.sets[0]
	s.Recovery.Ancestors = map[string]int64{from.id: h.now.UnixMilli() + 1}
	maps.Copy(s.Recovery.Ancestors, from.sets[0].Recovery.Ancestors)
	for uid := range h.random.Uint64N(modelUIDs + 1) {
		s.UIDs[uid] = from.value(uid) + 1000
	}
	h.backUp(l, 0)
	return l
}

func (h *history) backUp(l *life, set int) {
	s := l.sets[set]
	h.now = h.now.Add(time.Minute)
	s.Applied++
	path := filepath.Join(h.dir, retention.Policy{Prefix: s.Genesis.Set + "-n1-"}.Name(h.now))
	testenv.Must(h, os.WriteFile(path, s.Backup(h.now), 0o600))
	h.files[path] = &saved{of: l, set: s.Genesis.Set, moves: s.MovesEnded, uids: map[uint64]terms.Seq{}}
	for uid := range modelUIDs {
		if l.owner(uid) == set {
			h.files[path].uids[uid] = l.value(uid)
		}
	}
}
