//go:build linux

package conformance

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// TestClientsContinueAfterARecoveryFromAFile loses the numbers 2 and 3, which no stored message has. The watches have
// seen 3, and must still report the new message 2.
func TestClientsContinueAfterARecoveryFromAFile(t *testing.T) {
	c, dir := startCluster(t, currentBinaries(t), 1), t.TempDir()
	const room = "lobby"
	sdk, key := c.goSDK(), client.Name(exact, room)
	alloc := func() int64 {
		r, err := sdk.Alloc(t.Context(), key)
		must(t, err)
		return r.First
	}
	alloc()
	c.seqctl("backup", filepath.Join(dir, "a.seqbackup"))
	alloc()
	alloc()
	var sessions []session
	for _, d := range startDriverOfEachLanguage(t) {
		s := d.open(t, c.options())
		s.ok("watch", fields{"keys": []string{room}}, nil)
		s.awaitValue(room, 3)
		sessions = append(sessions, s)
	}
	var seenInGo atomic.Int64
	go sdk.WatchKeys(t.Context(), []client.Key{key}, func(n client.KeyNews) {
		for _, r := range n.Readings {
			seenInGo.Store(r.Current)
		}
	})
	testenv.Eventually(t, patience, "Go to see 3", func() bool { return seenInGo.Load() == 3 })

	n, counters := c.nodes[0], filepath.Join(t.TempDir(), "last.csv")
	c.kill(n)
	must(t, os.RemoveAll(filepath.Join(c.dir, n.name, "data")))
	must(t, os.RemoveAll(n.arenas))
	must(t, os.WriteFile(counters, []byte("conversation,last_seq\n"+room+",1\n"), 0o600))
	output(t, nil, c.bin+"/seqsvr", "recover", "--config", filepath.Join(c.dir, n.name, "seqsvr.yaml"), "--backup", dir,
		"--counters", exact+"="+counters, "--key-format", "text", "--yes", "--no-start")
	c.start(n)
	c.awaitReady()

	if got := alloc(); got != 2 {
		t.Fatalf("the room continues at %d, want 2", got)
	}
	testenv.Eventually(t, patience, "Go to see 2", func() bool { return seenInGo.Load() == 2 })
	for _, s := range sessions {
		s.awaitValue(room, 2)
		s.want("current", fields{"key": room}, `"2"`)
	}
}
