package recovercmd

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/fixtures"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// dropHistory is the history of one cluster that adds, migrates and drops spaces.
type dropHistory struct {
	*history
	// forked is true once a recovery or a rehearsal has written backups that contradict others about a drop.
	forked bool
}

// playDrops ends with a backup of each Set, so the cluster's last state is what the commands must bring back.
func playDrops(t *testing.T, seed uint64) *dropHistory {
	h := &dropHistory{history: newHistory(t, seed)}
	var beforeDrop *life
	for range 10 + h.random.IntN(20) {
		l, key := h.prod, h.random.Uint64N(modelKeys)
		if h.random.IntN(2) == 0 {
			key = modelUIDs + key%uint64(len(addedSpaces))
		}
		dropped := slices.Contains(terms.DroppedNames(l.sets[0].Spaces()), spaceOf(key))
		switch n := h.random.IntN(12); {
		case n < 4:
			h.backUp(l, n%2)
		case dropped && n < 6 && beforeDrop != nil:
			h.prod, beforeDrop, h.forked = h.recovered(beforeDrop), nil, true
		case dropped:
		case l.owner(key) < 0:
			h.addSpace(l, spaceOf(key))
			l.set(key, 7)
		case n < 7:
			h.migrate(l, key)
		case n < 9 || key < modelUIDs:
			l.set(key, l.value(key)+700)
		case n < 11:
			beforeDrop = l.clone()
			h.drop(l, key)
		default:
			rehearsal := h.recovered(l)
			h.drop(rehearsal, key)
			h.backUp(rehearsal, 0)
			h.forked = true
		}
	}
	h.backUp(h.prod, 1)
	h.backUp(h.prod, 0)
	return h
}

func (l *life) clone() *life {
	c := *l
	for i, s := range l.sets {
		set := *s
		set.Meta, set.UIDs, set.Rooms = s.Clone(), maps.Clone(s.UIDs), maps.Clone(s.Rooms)
		c.sets[i] = &set
	}
	return &c
}

// recovered returns the cluster that a recovery makes of some data. It has the same ID.
func (h *dropHistory) recovered(from *life) *life {
	l := from.clone()
	for _, s := range l.sets {
		s.Genesis.BootstrapID = status.Successor(s.Genesis.BootstrapID, h.now)
		s.SkipDirectoryVersions()
	}
	l.sets[1].Users = l.sets[0].Users
	l.publish()
	return l
}

func (h *dropHistory) drop(l *life, key uint64) {
	if l.owner(key) == 1 {
		h.migrate(l, key)
	}
	l.set(key, 0)
	first := l.sets[0]
	testenv.Must(h, first.Directory.ConfigureSpace(spaceOf(key), first.Spaces(), func(s *terms.Space) {
		s.Exact, s.Dropped = true, true
	}))
	l.publish()
}

var namedDrop = regexp.MustCompile(`space (\w+) stays dropped|has dropped space (\w+)`)

// dropsIn returns the spaces that a printed plan keeps dropped.
func dropsIn(plan string) (names []string) {
	for _, m := range namedDrop.FindAllStringSubmatch(plan, -1) {
		names = append(names, m[1]+m[2])
	}
	slices.Sort(names)
	return names
}

// follow repeats a command as its refusals advise. Only a forked history may cause any.
func (h *dropHistory) follow(name string, command func(*attempt) (string, error)) *attempt {
	a := &attempt{source: h.dir}
	for {
		if a.out, a.err = command(a); a.err == nil {
			break
		}
		advised := advisedExclusion.FindAllStringSubmatch(a.err.Error(), -1)
		if a.refusals++; !h.forked || advised == nil || a.refusals > 5 {
			h.Fatalf("%s: %+v", name, a)
		}
		for _, m := range advised {
			a.exclude = append(a.exclude, strings.TrimSuffix(m[1], ";"))
		}
	}
	// An abandoned history can add the name of a space that the cluster has never had. After a fork, a plan can also
	// bring a space back.
	live, dropped := terms.LiveNames(h.prod.sets[0].Spaces()), terms.DroppedNames(h.prod.sets[0].Spaces())
	got := dropsIn(a.out)
	losesSpace := slices.ContainsFunc(got, func(space string) bool { return slices.Contains(live, space) })
	if losesSpace || !h.forked && !slices.Equal(got, slices.Sorted(slices.Values(dropped))) {
		h.Fatalf("%s drops %q, but the cluster had dropped %q: %+v", name, got, dropped, a)
	}
	return a
}

func (h *dropHistory) expectDropped(command string, a *attempt, spaces []terms.Space) {
	if got := slices.Sorted(slices.Values(terms.DroppedNames(spaces))); !slices.Equal(got, dropsIn(a.out)) {
		h.Fatalf("%s has dropped %q, unlike its plan: %+v", command, got, a)
	}
}

func TestVerifyAndRecoverKeepTheDrops(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(120) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := playDrops(t, seed)
			h.follow("verify", h.verify())
			m := &machine{t: h, data: filepath.Join(cluster.MemoryDir(h), "data"), holds: map[string]counters{}}
			recovered := h.follow("recover", func(a *attempt) (string, error) {
				return m.recover(folderMargin, []string{a.source}, append([]string{"s2"}, a.exclude...))
			})
			m.run(func(st *state.State, _ *disk.Store) { h.expectDropped("recover", recovered, st.Spaces()) })
		})
	}
}

func TestVerifyAndRecoverAcceptTheBackupsOfEarlierReleases(t *testing.T) {
	testenv.Long(t)
	for _, name := range fixtures.Names(t, "format[3-9]*-stopped") {
		t.Run(name, func(t *testing.T) {
			h, dir := &history{T: t, dir: t.TempDir()}, fixtures.Extract(t, name)
			for _, file := range []string{"backup.s1", "backup.s2"} {
				testenv.Must(t, os.Rename(filepath.Join(dir, file), filepath.Join(h.dir, file)))
			}
			plan, err := h.verify()(&attempt{source: h.dir})
			testenv.Must(t, err)
			clusterName := regexp.MustCompile(`plan for cluster (\S+)`).FindStringSubmatch(plan)[1]
			var recovered []*state.Meta
			for _, set := range []string{"s1", "s2"} {
				m := &machine{t: t, cluster: clusterName, set: set, data: filepath.Join(cluster.MemoryDir(t), "data"), holds: map[string]counters{}}
				m.otherSets = recovered
				_, err = m.recover(folderMargin, []string{h.dir}, map[string][]string{"s1": {"s2"}}[set])
				testenv.Must(t, err)
				m.run(func(st *state.State, _ *disk.Store) { recovered = append(recovered, new(st.Meta.Clone())) })
			}
		})
	}
}
