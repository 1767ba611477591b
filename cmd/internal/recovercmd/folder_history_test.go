package recovercmd

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// life is a cluster of two Sets, from its bootstrap or restore on.
type life struct {
	name, id string
	// node is the name in its backups' file names.
	node string
	// user is its only user, or empty if logins are off.
	user string
	sets [2]*backuptest.Set
	// ancestors are the lives that it has replaced.
	ancestors []*life
	// mark is the max_jump of its first space, which shows whose settings a command has taken.
	mark terms.Seq
}

// saved is the model of a backup.
type saved struct {
	of   *life
	set  string
	made time.Time
	// keys has the highest number of each key that the Set owned.
	keys    map[uint64]terms.Seq
	spaces  []terms.Space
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

// The model numbers its keys: first a few uids, then the name backuptest.Room in each of addedSpaces.
const (
	modelUIDs = uint64(len(counters{}))
	modelKeys = modelUIDs + uint64(len(addedSpaces))
	// modelToken is the token of every user.
	modelToken = "token-of-the-model"
)

var addedSpaces = [...]string{"orders", "trial"}

func spaceOf(key uint64) string {
	if key < modelUIDs {
		return "uid"
	}
	return addedSpaces[key-modelUIDs]
}

// keyIn returns a key of the model in a cluster with the given spaces.
func keyIn(spaces []terms.Space, key uint64) (k terms.Key, ok bool) {
	i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Name == spaceOf(key) })
	switch {
	case i < 0:
		return k, false
	case key < modelUIDs:
		k, _ = spaces[i].UID(key)
	default:
		k, _ = spaces[i].NameKey(backuptest.Room)
	}
	return k, true
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{T: t, random: rand.New(rand.NewPCG(testenv.Seed(1), seed)), dir: t.TempDir(), now: time.Now().Add(-9 * time.Hour), files: map[string]*saved{}}
	h.prod = h.newLife("c")
	return h
}

func playHistory(t *testing.T, seed uint64) *history {
	h := newHistory(t, seed)
	h.backUp(h.prod, 0)
	for range 10 + h.random.IntN(30) {
		l := h.prod
		if len(h.others) > 0 && h.random.IntN(3) == 0 {
			l = h.others[h.random.IntN(len(h.others))]
		}
		key := h.random.Uint64N(modelKeys)
		switch n := h.random.IntN(47); {
		case l.owner(key) < 0:
			h.addSpace(l, spaceOf(key))
			l.set(key, 7)
			if n%2 == 0 {
				h.migrate(l, key)
			}
		case n < 12:
			l.set(key, l.value(key)+[]terms.Seq{1, 700, 50_000_000}[n%3])
		case n < 26:
			h.backUp(l, n%2)
		case n < 34:
			h.migrate(l, key)
		case n < 36:
			h.others = append(h.others, h.newLife([]string{"c", "staging"}[n%2]))
			h.backUp(h.others[len(h.others)-1], 0)
		case n < 37: // a rehearsal
			h.others = append(h.others, h.restoreBadly(h.prod))
			h.backUp(h.prod, 0)
		case n < 39:
			h.prod = h.restoreBadly(h.prod)
		case n < 40:
			h.addSetAgain(l)
		case n < 41:
			l.node += "-renamed"
		default:
			h.files[h.pick(func(*saved) bool { return true })].damaged = true
		}
	}
	if h.random.IntN(3) == 0 {
		h.expireOld()
	}
	// A folder without any intact backup of the wanted cluster leaves nothing to check.
	h.files[h.pick(func(s *saved) bool { return s.of == h.prod && s.set == "s1" })].damaged = false
	// Only a later backup shows that a rehearsal has not replaced the cluster.
	if slices.ContainsFunc(h.others, func(l *life) bool { return slices.Contains(l.ancestors, h.prod) }) {
		own := slices.DeleteFunc(slices.Collect(maps.Values(h.files)), func(s *saved) bool { return s.of != h.prod })
		slices.MaxFunc(own, func(a, b *saved) int { return a.made.Compare(b.made) }).damaged = false
	}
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
	newestFirst := func(a, b string) int { return h.files[b].made.Compare(h.files[a].made) }
	for _, path := range slices.SortedFunc(maps.Keys(h.files), newestFirst) {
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
	l := &life{name: name, id: fmt.Sprint("life", h.lives), node: "n1", mark: 1e12 + terms.Seq(h.lives)}
	first, second := backuptest.New(name, l.id), backuptest.New(name, l.id)
	second.Genesis.Set, second.Genesis.BootstrapID, second.Genesis.Directory, second.Directory = "s2", l.id+"-s2", false, nil
	testenv.Must(h, first.Directory.CreateSet("s2", []string{testenv.FreeAddr(h)}))
	testenv.Must(h, first.Directory.ConfigureSpace("uid", first.Spaces(), func(s *terms.Space) { s.MaxJump = l.mark }))
	if h.random.IntN(3) > 0 {
		l.user = "admin-of-" + l.id
		first.Users = access.Users{Version: 1, Key: "key-of-" + l.id, List: []access.User{{Name: l.user, Role: access.Admin, Token: access.HashToken(modelToken)}}}
		second.Users = first.Users
	}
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

func (h *history) addSpace(l *life, name string) {
	testenv.Must(h, l.sets[0].Directory.AddSpace(terms.Space{Name: name, Kind: terms.KindName}, l.sets[0].Spaces()))
	l.publish()
}

// addSetAgain retires s2, and adds a new Set of that name.
func (h *history) addSetAgain(l *life) {
	for key := range modelKeys {
		if l.owner(key) == 1 {
			h.migrate(l, key)
		}
	}
	d, second := l.sets[0].Directory, l.sets[1]
	testenv.Must(h, errors.Join(d.RetireSet("s2"), d.CreateSet("s2", []string{testenv.FreeAddr(h)})))
	second.Genesis.BootstrapID, second.Applied = second.Genesis.BootstrapID+"-again", 2
	l.publish()
}

// owner returns the index of a key's Set, or -1 if the cluster lacks its space.
func (l *life) owner(key uint64) int {
	k, ok := keyIn(l.sets[0].Spaces(), key)
	return slices.IndexFunc(l.sets[:], func(s *backuptest.Set) bool { return ok && s.Owns(k) })
}

func (l *life) value(key uint64) terms.Seq {
	s := l.sets[l.owner(key)]
	return max(s.UIDs[key], s.Rooms[spaceOf(key)], s.Untouched)
}

func (l *life) set(key uint64, n terms.Seq) {
	switch s := l.sets[l.owner(key)]; {
	case n == 0:
		delete(s.UIDs, key)
		delete(s.Rooms, spaceOf(key))
	case key < modelUIDs:
		s.UIDs[key] = n
	default:
		s.Rooms[spaceOf(key)] = n
	}
}

// migrate moves a uid, or the whole space of a name, to the other Set.
func (h *history) migrate(l *life, key uint64) {
	d, from, to := l.sets[0].Directory, l.sets[l.owner(key)], l.sets[1-l.owner(key)]
	k, _ := keyIn(from.Spaces(), key)
	keys := sets.Range{Space: k.Space, Lo: k.Position(), Last: k.Position()}
	if key >= modelUIDs {
		keys.Lo, keys.Last = 0, math.MaxUint64
	}
	n := l.value(key)
	l.set(key, 0)
	moved, err := d.Map.Give(keys, from.Genesis.Set, to.Genesis.Set)
	testenv.Must(h, err)
	d.Map, d.LastMove = moved, d.LastMove+1
	l.publish()
	l.set(key, n)
}

// restoreBadly returns a cluster that was restored from another, with some counters too low. It has the
// added spaces in any order, and may lack some.
func (h *history) restoreBadly(from *life) *life {
	l := h.newLife(from.name)
	l.ancestors = append(slices.Clone(from.ancestors), from)
	s := l.sets[0]
	s.Recovery.Ancestors = map[string]int64{from.id: h.now.UnixMilli() + 1}
	maps.Copy(s.Recovery.Ancestors, from.sets[0].Recovery.Ancestors)
	for _, i := range h.random.Perm(len(addedSpaces)) {
		if from.owner(modelUIDs+uint64(i)) >= 0 && h.random.IntN(6) > 0 {
			h.addSpace(l, addedSpaces[i])
		}
	}
	for key := range h.random.Uint64N(modelKeys + 1) {
		if l.owner(key) >= 0 {
			l.set(key, from.value(key)+1000)
		}
	}
	h.backUp(l, 0)
	return l
}

func (h *history) backUp(l *life, set int) {
	s := l.sets[set]
	h.now = h.now.Add(time.Minute)
	s.Applied++
	path := filepath.Join(h.dir, backup.Retention{Prefix: backup.FilePrefix(s.Genesis.Set, l.node)}.Name(h.now))
	testenv.Must(h, os.WriteFile(path, s.Backup(h.now), 0o600))
	h.files[path] = &saved{of: l, made: h.now, set: s.Genesis.Set, moves: s.MovesEnded, spaces: s.Spaces(), keys: map[uint64]terms.Seq{}}
	for key := range modelKeys {
		if l.owner(key) == set {
			h.files[path].keys[key] = l.value(key)
		}
	}
}
