package storesvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestLeaderRecordsGapsAfterOwnerCrash(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for i := range uint64(100) {
			a.extend(uid(i*256), 100)
		}
		a.crash()
		n := g.leader()
		time.Sleep(time.Minute)
		if s := metaOf(t, n).Sections[0]; s.Owner != 0 || len(s.Unclean) != 1 {
			t.Errorf("before there is a next owner: %+v", s)
		}
		g.attach(hello("b1"))
		testenv.Eventually(t, 10*time.Second, "settling", func() bool {
			m := metaOf(t, n)
			for _, s := range m.Sections {
				if s.Owner == 0 || len(s.Unclean) > 0 {
					return false
				}
			}
			return true
		})
		if err := n.group.Read(func(st *state.State) {
			for i := range uint64(100) {
				if r, _ := st.Keys.Get(uid(i * 256)); r.Floor != 100 || r.Bound != 100 {
					t.Errorf("key %d: %+v", i*256, r)
				}
			}
		}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestNewOwnerIsToldWhichKeysCrashedOwnerHeld(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		const keys = 10_000
		for u := uint64(0); u < keys; u += 1000 {
			var ops []state.Op
			for i := range uint64(1000) {
				k := uid(u + i)
				ops = append(ops, state.Op{Kind: state.OpExtend, Key: k, Epoch: a.epoch(k.Section(16)), Step: 100})
			}
			if _, err := a.execute(ops...); err != nil {
				t.Fatal(err)
			}
		}
		a.crash()
		b := g.attach(hello("b1"))
		testenv.Eventually(t, 2*testTTL, "all sections at the next owner", func() bool { return b.owned() == 16 })
		testenv.Eventually(t, 100*time.Millisecond, "all keys told", func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return len(b.lostKeys) == keys
		})
		testenv.Eventually(t, 10*time.Second, "no unclean epoch", func() bool {
			for _, s := range metaOf(t, g.leader()).Sections {
				if len(s.Unclean) > 0 {
					return false
				}
			}
			return true
		})
	})
}
