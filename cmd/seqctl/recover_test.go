package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/recovercmd"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file has the helpers with which tests lose and recover the only store of a Set.

// recoverDir runs storesvr recover on the directory of a stopped store, and returns what it has printed.
func recoverDir(ctx context.Context, set, dir, flags string) (string, error) {
	id := filepath.Base(dir)
	r := recovercmd.OfStore(&config.StoreSvr{Cluster: "dev", Set: set, Node: id, RaftAdvertise: id, Data: dir})
	cmd, out := r.Describe(&cobra.Command{}, "storesvr"), &strings.Builder{}
	cmd.SetContext(ctx)
	cmd.SetErr(out)
	err := cmd.ParseFlags(strings.Fields("--yes " + flags))
	if err == nil {
		_, err = r.Prepare(cmd)
	}
	return out.String(), err
}

// loseAndRecover destroys a Set's data, and recovers it while its AllocSvrs run.
func loseAndRecover(t *testing.T, c *cluster.Cluster, set, flags string) (said string) {
	t.Helper()
	testenv.Must(t, c.RestartStores(t.Context(), set, func(dir string) (err error) {
		testenv.Must(t, os.RemoveAll(dir))
		said, err = recoverDir(t.Context(), set, dir, flags)
		return err
	}))
	awaitRecovered(t, c)
	return said
}

// awaitRecovered waits until every AllocSvr serves again, in a session of the recovered Set.
func awaitRecovered(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	testenv.Eventually(t, time.Minute, "the sessions of all AllocSvrs", func() bool {
		_, out, _ := ctl(c.StoreAddrs()[0], "status", "-o", "json")
		return strings.Count(out, `"state":"serving"`)+strings.Count(out, `"state":"idle"`) == len(c.Addrs())
	})
	testenv.Must(t, c.WaitReady(t.Context()))
}

// closeSet closes a Set as a sign of stale data would.
func closeSet(t *testing.T, leader *node.Store) {
	t.Helper()
	_, err := leader.Leader().Decree(t.Context(), state.Close{Reason: "its data is stale"})
	testenv.Must(t, err)
}
