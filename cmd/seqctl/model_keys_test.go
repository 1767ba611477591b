package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"uuid"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type modelKey struct {
	space, name string
	// high is the highest number that was issued or imported.
	high int64
	// The key's imported starting value, now and as of the last backup.
	seeded, saved int64
	// known is true if the model can predict the key's next number. A disaster recovery clears it.
	known bool
}

func (k *modelKey) key() client.Key { return client.In(k.space, k.name) }

type modelRequest struct {
	key     *modelKey
	id      uuid.UUID
	sent    time.Time
	result  client.Result
	earlier []int64
	// The committed flag means that the server has this request on disk, so a retry must return the
	// same numbers.
	committed bool
}

func (m *model) drawKey() *modelKey { return m.keys[rapid.IntRange(0, len(m.keys)-1).Draw(m.t, "key")] }

func (m *model) drawJump() int64 {
	return rapid.SampledFrom([]int64{50_000_000, 500_000, 7}).Draw(m.t, "jump")
}

func (m *model) issued(k *modelKey, first, count int64) {
	m.t.Helper()
	if first <= k.high {
		m.t.Fatalf("%v issued %d after %d", k.key(), first, k.high)
	}
	k.high = first + count - 1
}

func (m *model) allocate() {
	m.allocateFrom(m.drawKey(), rapid.SampledFrom([]int64{1, 300_000, 100, 1_000_000}).Draw(m.t, "count"))
}

func (m *model) allocateFrom(k *modelKey, count int64) {
	q := &modelRequest{key: k, id: uuid.New(), sent: time.Now()}
	var err error
	q.result, err = m.sdk.AllocN(m.ctx, k.key(), count, client.WithRequestID(q.id))
	m.must(err)
	if q.committed = m.exact[k.space]; q.committed && k.known && q.result.First != k.high+1 {
		m.t.Fatalf("%v is in an exact space, but issued %d after %d", k.key(), q.result.First, k.high)
	}
	m.issued(k, q.result.First, count)
	m.request, k.known = q, true
}

// retry repeats the last allocation with the same request ID. It must get the same numbers, unless
// the request has expired from the deduplication cache.
func (m *model) retry() {
	q := m.request
	if q == nil {
		m.t.Skip("nothing to retry")
	}
	again, err := m.sdk.AllocN(m.ctx, q.key.key(), q.result.Count, client.WithRequestID(q.id))
	m.must(err)
	cutShort := !q.committed && !again.WindowSince.Before(q.sent.Truncate(time.Millisecond))
	switch {
	case again.Replayed && again.First == q.result.First:
	case again.Replayed && cutShort && slices.Contains(q.earlier, again.First):
	case !again.Replayed && cutShort:
		m.issued(q.key, again.First, again.Count)
		q.result, q.earlier = again, append(q.earlier, q.result.First)
	default:
		m.t.Fatalf("the retry of %+v returned %+v", q.result, again)
	}
}

func (m *model) seed() {
	k := &modelKey{space: "conv", name: m.unique("seeded"), high: m.drawJump()}
	testenv.EventuallySucceeds(m.t, modelTimeout, func() error { return m.port.Exists(m.ctx, k.name).Err() })
	if set, err := m.port.SetNX(m.ctx, k.name, k.high, 0).Result(); !set {
		m.t.Fatalf("SETNX of an unused key had no effect: %v", err)
	}
	k.seeded, m.keys = k.high, append(m.keys, k)
}

func (m *model) advance() {
	k := m.drawKey()
	k.high += m.drawJump()
	_, err := m.sdk.Advance(m.ctx, k.key(), k.high)
	m.must(err)
}

func (m *model) importFile() {
	k, file := m.drawKey(), m.path("import")
	k.high += m.drawJump()
	m.must(os.WriteFile(file, fmt.Appendf(nil, "%s,%d\n", k.name, k.high), 0o600))
	m.seqctl("--space %s import %s --yes", k.space, file)
}

func (m *model) addSpace() {
	k := &modelKey{space: m.unique("space"), name: "7159999999999999999"}
	m.exact[k.space] = rapid.Bool().Draw(m.t, "exact")
	m.awaitOpen()
	m.seqctl("space add %s:%s --exact=%t", k.space, rapid.SampledFrom([]string{"name", "uid:18446744073709551615"}).Draw(m.t, "kind"), m.exact[k.space])
	m.seqctl("--space %s alloc %s", k.space, k.name)
	k.high, m.keys = 1, append(m.keys, k)
	testenv.EventuallySucceeds(m.t, modelTimeout, func() error { _, err := m.sdk.Current(m.ctx, k.key()); return err })
}

// dropSpace drops the newest of the added spaces. The backup that follows keeps a recovery from bringing it back.
func (m *model) dropSpace() {
	k := m.keys[len(m.keys)-1]
	if !strings.HasPrefix(k.space, "space") {
		m.t.Skip("the newest key is not in an added space")
	}
	m.awaitOpen()
	m.seqctl("space drop %s --force --yes", k.space)
	m.keys = slices.DeleteFunc(m.keys, func(other *modelKey) bool { return other.space == k.space })
	m.exact[k.space], m.dropped = true, append(m.dropped, k)
	if m.request != nil && m.request.key.space == k.space {
		m.request = nil
	}
	m.backup()
}

// switchSpace toggles a space's exact mode between two allocations, and checks that their numbers
// are consecutive.
func (m *model) switchSpace() {
	k := m.drawKey()
	m.allocateFrom(k, 1)
	m.awaitOpen()
	m.exact[k.space] = !m.exact[k.space]
	m.seqctl("space set %s --exact=%t", k.space, m.exact[k.space])
	last := k.high
	if m.allocateFrom(k, 1); k.high != last+1 {
		m.t.Fatalf("%v issued %d before the switch and %d after it", k.key(), last, k.high)
	}
}

func (m *model) forgetPositions() {
	for _, k := range m.keys {
		k.known = false
	}
	if m.request != nil {
		m.request.committed = false
	}
}

func (m *model) checkSpaces() {
	for _, k := range m.dropped {
		if got, err := m.sdk.Alloc(m.ctx, k.key()); !strings.Contains(fmt.Sprint(err), "was dropped") {
			m.t.Fatalf("%v is in a dropped space, but got %+v, %v", k.key(), got, err)
		}
	}
	testenv.EventuallySucceeds(m.t, modelTimeout, func() error {
		for _, s := range m.sdk.Routes().Spaces {
			if s.Exact != m.exact[s.Name] {
				return fmt.Errorf("space %s has exact=%t", s.Name, s.Exact)
			}
		}
		return nil
	})
}

func (m *model) diff(key client.Key) (d client.Difference, unread int64) {
	testenv.EventuallySucceeds(m.t, modelTimeout, func() error {
		all, err := m.sdk.Diff(m.ctx, []client.Mark{{Key: key}})
		if err != nil {
			return err
		}
		if d = all[0]; d.InHoles < 0 {
			return errors.New("the gaps are unknown")
		}
		unread = d.Missing - d.InHoles
		return nil
	})
	return d, unread
}

func (m *model) checkKeys() {
	for _, k := range m.keys {
		d, unread := m.diff(k.key())
		if d.Current < k.high {
			m.t.Fatalf("%v went back from %d to %d", k.key(), k.high, d.Current)
		}
		if unread < k.seeded || unread > k.high {
			m.t.Fatalf("%v has %d unread, want %d to %d", k.key(), unread, k.seeded, k.high)
		}
	}
}

func (m *model) checkUnusedKey() {
	name := m.unique("unused")
	var exists int64
	testenv.EventuallySucceeds(m.t, modelTimeout, func() (err error) { exists, err = m.port.Exists(m.ctx, name).Result(); return err })
	if d, unread := m.diff(client.Name("conv", name)); exists != 0 || unread != 0 || d.Unused() != (d.Current > 0) {
		m.t.Fatalf("an unused key has EXISTS %d and %+v", exists, d)
	}
}
