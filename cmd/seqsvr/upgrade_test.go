package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/fixtures"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// retireAddresses makes a fixture start on new ports, because another test may be using its own. It
// occupies the old ones, so that no store gets the recorded address of a store of the other Set.
func retireAddresses(t *testing.T, dir string) {
	t.Helper()
	path := filepath.Join(dir, "cluster.json")
	text, err := os.ReadFile(path)
	if os.IsNotExist(err) {
		return
	}
	noError(t, err)
	var recorded struct{ Addrs map[string]string }
	noError(t, json.Unmarshal(text, &recorded))
	noError(t, os.Remove(path))
	for _, addr := range recorded.Addrs {
		listener, err := net.Listen("tcp", addr)
		if err != nil {
			continue // It is occupied already.
		}
		t.Cleanup(func() { listener.Close() })
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				conn.Close()
			}
		}()
	}
}

// clusterVersionOf returns the cluster version in a fixture's name. It returns 0 for the versions below 5, which
// the names do not contain.
func clusterVersionOf(fixture string) (version int) {
	_, rest, _ := strings.Cut(fixture, "-version")
	_, _ = fmt.Sscanf(rest, "%d", &version)
	return version
}

func TestDevServesDataFromEarlierReleases(t *testing.T) {
	testenv.Long(t)
	for _, name := range append(fixtures.Names(t, "*-stopped"), fixtures.Names(t, "*-killed")...) {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			dir := fixtures.Extract(t, name)
			retireAddresses(t, dir)
			last := fixtures.Counters(t, dir)
			version := clusterVersionOf(name)
			for _, mayHaveGap := range []bool{strings.HasSuffix(name, "killed"), false} {
				d := startDev(t, "--data", dir, "--sets=2", "--log-level=error")
				c, err := client.Dial(ctx, []string{d.listen})
				noError(t, err)
				checkCountersContinue(ctx, t, c, last, mayHaveGap)
				for _, k := range []client.Key{client.UID(9), client.Name("conv", "lost")} {
					want := 1
					// In the fixture of version 8, the release that wrote it also reports a single gap.
					if strings.HasSuffix(name, "killed") && slices.Contains([]int{6, 7, 10}, version) && k.Text() == "lost" {
						want = 2 // A parcel carried its reservation to the machine that was lost at the end.
					}
					if gaps, err := c.Gaps(ctx, k); err != nil || len(gaps) != want || gaps[0].From != 1 {
						t.Errorf("gaps of %v: %+v, %v", k, gaps, err)
					}
				}
				if r, err := c.Route(ctx, client.UID(42)); err != nil || r.Set != "s2" {
					t.Errorf("route of a migrated key: %+v, %v", r, err)
				}
				if !strings.HasPrefix(name, "format1") {
					checkUsersAndCutover(ctx, t, d)
				}
				if strings.HasPrefix(name, "format5") {
					checkRequestIDIsKnown(ctx, t, c, "room:1", "first")
				}
				if version >= 5 {
					checkRequestIDIsKnown(ctx, t, c, "room:3", generatedID)
					if strings.HasSuffix(name, "killed") {
						checkRequestIDIsKnown(ctx, t, c, "room:4", "only-in-log")
					}
				}
				if sp, _ := c.Routes().Space("orders"); version >= 6 && (sp.MaxJump != 1e6 || sp.Workers.From != 512) {
					t.Errorf("the space has the max_jump %d and the workers %s", sp.MaxJump, sp.Workers)
				}
				if version >= state.DropSpaceVersion {
					checkSpaceIsDropped(ctx, t, c, "inbox")
					if strings.HasSuffix(name, "killed") {
						checkSpaceIsDropped(ctx, t, c, "outbox")
					}
				}
				noError(t, c.Close())
				d.end(t)
			}
		})
	}
}

// The first on-disk format assigned user IDs above 2^32 to sections differently than later formats
// do.
func TestLargeUIDCountersContinueAfterUpgrade(t *testing.T) {
	testenv.Slow(t)
	for _, name := range fixtures.Names(t, "*-wide") {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			dir, spaces := fixtures.Extract(t, name), terms.DefaultSpaces()
			spaces[0].MaxUID = 9e18
			last := fixtures.Counters(t, dir)
			for range 2 {
				cl, err := cluster.Start(cluster.Options{Dir: dir, Stores: 1, Allocs: 1, Spaces: spaces, LeaseTTL: time.Minute})
				noError(t, err)
				noError(t, cl.WaitReady(ctx))
				c, err := client.Dial(ctx, cl.Addrs())
				noError(t, err)
				checkCountersContinue(ctx, t, c, last, false)
				noError(t, c.Close())
				cl.Kill()
			}
		})
	}
}

// The lost node may have issued each key's step, and its successor the 100 numbers of a grant.
func TestCountersUnderGrantsContinueAfterUpgrade(t *testing.T) {
	testenv.Slow(t)
	for _, name := range fixtures.Names(t, "*-granted") {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		dir := fixtures.Extract(t, name)
		cl, err := cluster.Start(cluster.Options{Dir: dir, Stores: 1, Allocs: 1})
		noError(t, err)
		defer cl.Kill()
		noError(t, cl.WaitReady(ctx))
		c, err := client.Dial(ctx, cl.Addrs())
		noError(t, err)
		defer c.Close()
		var requests []client.Request
		for k := range fixtures.Counters(t, dir) {
			requests = append(requests, client.Request{Key: client.In(k.Space, k.Text), N: 1})
		}
		results, err := c.AllocMany(ctx, requests)
		noError(t, err)
		for i, r := range results {
			if r.Err != nil || r.First != 10101 || r.Discontinuity == nil {
				t.Fatalf("%s: %v continues with %+v, want 10101 after a gap", name, requests[i].Key, r)
			}
		}
	}
}

// The restore had a margin of a million, and a file with active at 5, idle at 3 and younger at 2.
func TestExemptSpacesStayWithoutMarginAfterUpgrade(t *testing.T) {
	testenv.Slow(t)
	const margin = 1_000_000
	spaces := append(terms.DefaultSpaces(),
		terms.Space{ID: 3, Name: "chat", Kind: terms.KindName, Exact: true}, terms.Space{ID: 4, Name: "rooms", Kind: terms.KindName})
	for _, name := range fixtures.Names(t, "*-exempt") {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cl, err := cluster.Start(cluster.Options{Dir: fixtures.Extract(t, name), Stores: 1, Allocs: 1, Spaces: spaces})
		noError(t, err)
		defer cl.Kill()
		noError(t, cl.WaitReady(ctx))
		c, err := client.Dial(ctx, cl.Addrs())
		noError(t, err)
		defer c.Close()
		rooms := map[string]int64{"active": 11, "idle": 11, "younger": 3, "new": 1} // A key skips the range that it had reserved.
		if name == "format5-version10-exempt" {                                     // That release continued right after the file.
			rooms["active"], rooms["idle"] = 6, 4
		}
		for space, next := range map[string]map[string]int64{
			// The two numbers that chat issued after the restore are only in raft.wal.
			"chat":  {"active": 8, "idle": 4, "younger": 3, "new": 1},
			"rooms": rooms,
			// The backup has the end of the key's first reserved range, which is 10.
			"conv": {"idle": margin + 11, "new": margin + 1},
		} {
			for key, want := range next {
				if r, err := c.Alloc(ctx, client.Name(space, key)); err != nil || r.First != want {
					t.Errorf("%s: %s in %s continues with %+v, want %d: %v", name, key, space, r, want, err)
				}
			}
		}
	}
}

func checkCountersContinue(ctx context.Context, t *testing.T, c *client.Client, last map[fixtures.Key]int64, mayHaveGap bool) {
	keys := slices.Collect(maps.Keys(last))
	var requests []client.Request
	for _, k := range keys {
		requests = append(requests, client.Request{Key: client.In(k.Space, k.Text), N: 1})
	}
	results, err := c.AllocMany(ctx, requests)
	noError(t, err)
	for i, k := range keys {
		r, before := results[i], last[k]
		noError(t, r.Err)
		declared := r.Discontinuity != nil && r.Discontinuity.From <= before+1 && r.First > before && r.First <= before+10001
		if r.First != before+1 && !(mayHaveGap && declared) {
			t.Errorf("%v stood at %d and continues with %d, gap %+v", k, before, r.First, r.Discontinuity)
		}
		last[k] = r.First
	}
}

// generatedID is the request ID in the fixtures that has the prefix of generated IDs.
const generatedID = "e55e951d-007a-0000-0000-000000000001"

func checkRequestIDIsKnown(ctx context.Context, t *testing.T, c *client.Client, key, id string) {
	r, err := c.AllocN(ctx, client.Name("chat", key), 4, client.WithRequestIDText(id))
	if err != nil || r.First != 1 || !r.Replayed {
		t.Errorf("retry of request %s from before the upgrade: %+v, %v", id, r, err)
	}
}

func checkSpaceIsDropped(ctx context.Context, t *testing.T, c *client.Client, space string) {
	r, err := c.Alloc(ctx, client.Name(space, "user:1"))
	if !errors.Is(err, client.ErrInvalidArgument) || !strings.Contains(err.Error(), "was dropped") {
		t.Errorf("allocation in the dropped space %s: %+v, %v", space, r, err)
	}
}

func checkUsersAndCutover(ctx context.Context, t *testing.T, d *dev) {
	conn, err := rpc.Dialer{}.Admin(d.listen)
	noError(t, err)
	defer conn.Close()
	users, err := conn.UserList(ctx, &seqpb.UserListRequest{})
	if err != nil || len(users.Users) != 2 || users.Users[1].Name != "reader" || users.Users[1].Prefix != "si_" {
		t.Errorf("users: %+v, %v", users, err)
	}
	if rep, err := conn.CutoverGet(ctx, &seqpb.CutoverGetRequest{}); err != nil || rep.Cutover.GetPattern() != "cutover:*" {
		t.Errorf("cutover: %+v, %v", rep, err)
	}
}

func TestBackupsFromEarlierReleasesAreReadable(t *testing.T) {
	check := func(name string, r io.Reader, uid uint64, want int64) {
		var got int64
		_, err := backup.Read(r, func(c backup.Counter) error {
			if c.Space.Name == "uid" && c.Key.UID() == uid {
				got = int64(c.Most)
			}
			return nil
		})
		if err != nil || got < want || got > want+10000 {
			t.Errorf("%s: uid %d stood at %d, the backup has %d, %v", name, uid, want, got, err)
		}
	}
	for _, name := range fixtures.Names(t, "format[^1]*-stopped") {
		released, err := os.ReadFile(filepath.Join(fixtures.Extract(t, name), "backup.s2"))
		noError(t, err)
		check(name, bytes.NewReader(released), 42, 101)
	}

	for _, name := range fixtures.Names(t, "*-wide") {
		dir := fixtures.Extract(t, name)
		var offline bytes.Buffer
		noError(t, backup.WriteFromDir(&offline, filepath.Join(dir, "s1"), t.TempDir()))
		check(name, &offline, 13800000000, fixtures.Counters(t, dir)[fixtures.Key{Space: "uid", Text: "13800000000"}])
	}
}

func TestBackupOfClusterVersion5HasItsExactCounters(t *testing.T) {
	released, err := os.ReadFile(filepath.Join(fixtures.Extract(t, "format5-version5-stopped"), "backup.s1"))
	noError(t, err)
	var counters []int64
	summary, err := backup.Read(bytes.NewReader(released), func(c backup.Counter) error {
		if c.Space.Exact {
			counters = append(counters, int64(c.Most))
		}
		return nil
	})
	noError(t, err)
	if summary.Meta.Version != 5 || !slices.Equal(counters, []int64{4, 4}) {
		t.Errorf("cluster version %d with the exact counters %v, want 5 with two counters at 4", summary.Meta.Version, counters)
	}
}

func TestBackupOfClusterVersion9KeepsItsDroppedSpace(t *testing.T) {
	dir := fixtures.Extract(t, "format5-version9-stopped")
	for _, file := range []string{"backup.s1", "backup.s2"} {
		released, err := os.ReadFile(filepath.Join(dir, file))
		noError(t, err)
		summary, err := backup.Read(bytes.NewReader(released), func(c backup.Counter) error {
			if c.Space.Name == "inbox" {
				t.Errorf("%s has a counter of the dropped space: %+v", file, c)
			}
			return nil
		})
		noError(t, err)
		isDroppedInbox := func(s terms.Space) bool { return s.Name == "inbox" && s.Dropped }
		if file == "backup.s1" && !slices.ContainsFunc(summary.Meta.Spaces(), isDroppedInbox) {
			t.Errorf("%s has the spaces %+v, want inbox as a dropped space", file, summary.Meta.Spaces())
		}
	}
}

func TestBackupOfClusterVersion10KeepsItsExemptSpaces(t *testing.T) {
	released, err := os.ReadFile(filepath.Join(fixtures.Extract(t, "format5-version10-exempt"), "backup"))
	noError(t, err)
	idle := map[string]int64{}
	summary, err := backup.Read(bytes.NewReader(released), func(c backup.Counter) error {
		if key, err := c.Space.NameKey("idle"); err == nil && c.Key == key {
			idle[c.Space.Name] = int64(c.Most)
		}
		return nil
	})
	noError(t, err)
	if exempt := summary.Meta.Recovery.Exempt; len(exempt) != 2 || idle["chat"] != 3 || idle["rooms"] != 3 || idle["conv"] < 1_000_003 {
		t.Errorf("the exempt spaces are %v and the idle keys stand at %v, want a margin only in conv", exempt, idle)
	}
}
