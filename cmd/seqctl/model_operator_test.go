package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/answers"
)

func (m *model) setOf(k *modelKey) string {
	var route client.Route
	m.must(json.Unmarshal([]byte(m.seqctl("--space %s route %s --output json", k.space, k.name)), &route))
	return route.Set
}

func (m *model) move() {
	k := m.drawKey()
	m.awaitOpen()
	from, to := "s1", "s2"
	if m.setOf(k) == to {
		from, to = to, from
	}
	what := "--all"
	if k.space == "uid" {
		what = "--range 0-4294967296"
	}
	m.seqctl("set move --from %s --to %s %s --yes", from, to, what)
	testenv.EventuallySucceeds(m.t, modelTimeout, func() error {
		if m.setOf(k) != to {
			return errors.New("the routes do not show the move")
		}
		return nil
	})
}

func (m *model) drain() {
	node := rapid.IntRange(1, 4).Draw(m.t, "node")
	m.awaitOpen()
	m.seqctl("drain a%d --server %s", node, m.cluster.Addrs()[node-1])
	m.seqctl("undrain a%d --server %s", node, m.cluster.Addrs()[node-1])
}

func (m *model) restart() {
	if n := rapid.IntRange(0, 5).Draw(m.t, "node"); n < 4 {
		m.must(m.cluster.RestartAlloc(n))
	} else {
		m.must(m.cluster.RestartStores(m.ctx, fmt.Sprint("s", n-3), func(string) error { return nil }))
	}
	m.awaitOpen()
}

func (m *model) addUser() {
	token := strings.TrimSpace(m.seqctl("user add %s --role admin", m.unique("user")))
	m.tokens = append(m.tokens, token)
	m.must(os.WriteFile(filepath.Join(m.dir, "token"), []byte(m.token()), 0o600))
	m.generatorToken.Store(new(m.token()))
	m.checkUsers()
	m.connect()
}

func (m *model) checkUsers() {
	if len(m.tokens) == 0 {
		return
	}
	for _, addr := range m.cluster.Addrs() {
		for _, token := range append([]string{""}, m.tokens...) {
			testenv.EventuallySucceeds(m.t, modelTimeout, func() error {
				sdk, err := client.Dial(m.ctx, []string{addr}, client.WithToken(token))
				if err == nil {
					_ = sdk.Close()
				}
				if (err == nil) != (token != "") {
					return fmt.Errorf("login with token %q: error %v", token, err)
				}
				return nil
			})
		}
	}
}

func (m *model) cutover() {
	switch {
	case m.old == nil:
		m.t.Skip("no Redis server")
	case m.side == "":
		m.migrating, m.side = &modelKey{space: "conv", name: m.unique("im:") + ":seq", high: m.drawJump()}, "redis"
		m.must(m.old.Set(m.ctx, m.migrating.name, m.migrating.high, 0).Err())
		m.seqctl("cutover start --redis %s --pattern %s", m.old.Options().Addr, m.migrating.name)
	case m.side == "redis":
		m.side = "here"
		m.seqctl("cutover here --yes")
	case rapid.Bool().Draw(m.t, "back"):
		m.side = "redis"
		m.seqctl("cutover back")
	default:
		m.side, m.keys = "", append(m.keys, m.migrating)
		m.seqctl("cutover end --yes")
	}
}

func (m *model) checkCutover() {
	if m.side == "" {
		return
	}
	var n int64
	testenv.EventuallySucceeds(m.t, modelTimeout, func() (err error) { n, err = m.port.Incr(m.ctx, m.migrating.name).Result(); return err })
	m.issued(m.migrating, n, 1)
	n, err := m.old.Incr(m.ctx, m.migrating.name).Result()
	if (err == nil) != (m.side == "redis") {
		m.t.Fatalf("the key counts on side %q, but a direct client of Redis got %d, %v", m.side, n, err)
	}
	if err == nil {
		m.issued(m.migrating, n, 1)
	}
}

func (m *model) backup() {
	m.awaitOpen()
	m.backups = filepath.Join(m.dir, "backups")
	m.must(os.MkdirAll(m.backups, 0o700))
	file := filepath.Join(m.backups, m.unique("backup"))
	m.seqctl("backup %s", file)
	m.newest = []string{file + ".s1", file + ".s2"}
	for _, k := range m.keys {
		k.saved = k.seeded
	}
}

// beginDisaster limits a test run to two disaster recoveries, because each one reduces the worker
// numbers available to the ID generators.
func (m *model) beginDisaster() {
	if m.disasters == 2 {
		m.t.Skip("enough disasters")
	}
	m.disasters++
}

func (m *model) backUpIfAdvised() {
	if m.newest == nil {
		m.backup()
		m.traffic()
	}
	if slices.ContainsFunc(m.awaitOpen().Advice, func(p health.Problem) bool { return p.Kind == health.BackupOutdated }) {
		m.backup()
	}
}

func (m *model) traffic() {
	for range rapid.IntRange(1, 3).Draw(m.t, "calls") {
		[]func(){m.allocate, m.advance, m.burstIDs}[rapid.IntRange(0, 2).Draw(m.t, "call")]()
	}
}

func (m *model) drawMargin() string {
	return rapid.SampledFrom([]string{"", "", "--margin 5000000000"}).Draw(m.t, "margin")
}

// recover destroys the disk of one Set, and recovers it from the backups.
func (m *model) recover() {
	m.beginDisaster()
	m.backUpIfAdvised()
	m.loseAndRecover()
}

// recoverAfterMove loses a Set whose backups have missed a migration.
func (m *model) recoverAfterMove() {
	m.beginDisaster()
	m.backup()
	m.move()
	m.allocate()
	m.loseAndRecover()
}

// loseAndRecover leaves the AllocSvrs and the client running. The Set may return at another address, and its old machine
// then keeps its data.
func (m *model) loseAndRecover() {
	set, flags := rapid.SampledFrom([]string{"s1", "s2"}).Draw(m.t, "set"), m.drawMargin()
	for _, k := range m.keys {
		if m.setOf(k) == set {
			k.seeded, k.known = k.saved, false
		}
	}
	if m.request != nil {
		m.request.committed = false
	}
	recoverIn := func(dir string) error {
		m.must(os.RemoveAll(dir))
		said, err := recoverDir(m.ctx, set, dir, flags+" --backup "+m.backups)
		m.t.Log(said)
		return err
	}
	if rapid.Bool().Draw(m.t, "same address") {
		m.must(m.cluster.RestartStores(m.ctx, set, recoverIn))
	} else {
		old, err := m.cluster.MoveStore(set, m.path("old"), recoverIn)
		m.must(err)
		m.oldMachines = append(m.oldMachines, old)
	}
	m.awaitOpen()
	m.replaceGenerators()
	if len(m.oldMachines) > 0 && rapid.Bool().Draw(m.t, "old machine returns") {
		m.bootOldMachine()
	}
	if len(m.oldMachines) > 0 { // The next recovery finds the other Set through the backups.
		m.backup()
	}
}

// bootOldMachine starts a store that a recovery has left behind. It must stop by itself, or not start.
func (m *model) bootOldMachine() {
	if len(m.oldMachines) == 0 {
		m.t.Skip("no Set has moved")
	}
	old, err := m.oldMachines[rapid.IntRange(0, len(m.oldMachines)-1).Draw(m.t, "machine")]()
	if errors.Is(err, syscall.EADDRINUSE) {
		return // Another test has got the port.
	}
	if err == nil {
		defer old.Kill()
		select {
		case err = <-old.Failed():
		case <-time.After(modelTimeout):
		}
	}
	if !errors.Is(err, node.ErrRefused) {
		m.t.Fatalf("the old machine was not refused: %v", err)
	}
}

func (m *model) merge() {
	m.backUpIfAdvised()
	if rapid.Bool().Draw(m.t, "switch") {
		m.switchSpace()
	}
	m.seqctl("restore %s --merge --yes %s", strings.Join(m.newest, " "), m.drawMargin())
	m.forgetPositions()
}

// reopen tests recovery from a store that was rolled back to an old disk image while its AllocSvrs
// kept running.
func (m *model) reopen() {
	m.beginDisaster()
	k, image, taken := m.drawKey(), m.path("image"), time.Now()
	set := m.setOf(k)
	m.must(m.cluster.RestartStores(m.ctx, set, func(dir string) error { return os.CopyFS(image, os.DirFS(dir)) }))
	m.awaitOpen()
	m.traffic()
	m.allocateFrom(k, 100_000) // write to disk, so that the copy made above is outdated
	m.must(m.cluster.RestartStores(m.ctx, set, func(dir string) error {
		return errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(image)))
	}))
	m.awaitStatus(func(s *answers.Set) bool { return (s.Closed != "") == (s.Name == set) })
	m.seqctl("reopen --age %v --yes", time.Since(taken))
	m.forgetPositions()
	m.awaitOpen()
	m.replaceGenerators()
}
