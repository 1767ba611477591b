package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

const restartTimeout = 5 * time.Minute

// storeResult holds the steady-state figures that only seqsvr has.
type storeResult struct {
	// Flushes and Snapshots are the fewest that any node did during the saturated run.
	Flushes         int     `json:"flushes"`
	Snapshots       int     `json:"snapshots"`
	PeakUnflushed   int     `json:"peak_unflushed_keys"`
	UnflushedAtKill int     `json:"unflushed_keys_at_kill"`
	Restart         float64 `json:"restart_seconds"`
}

func (s *storeResult) reached(o steadyOptions) bool {
	return s.Flushes >= o.flushes && s.Snapshots >= o.snapshots
}

type storeMetrics struct{ flushes, snapshots, unflushed, applied, operations int }

// storeWatch follows the metrics of seqsvr's nodes.
type storeWatch struct {
	box           *sandbox
	first, last   [replicas]storeMetrics
	peakUnflushed int
}

func seqsvrHTTP(box *sandbox, node int) string { return box.addr(replicas + node) }

func (w *storeWatch) begin(ctx context.Context) error {
	err := w.sample(ctx)
	w.first = w.last
	return err
}

func (w *storeWatch) sample(ctx context.Context) error {
	for node := range replicas {
		text, err := w.get(ctx, node, "/metrics")
		if err != nil {
			return err
		}
		w.last[node], err = parseStoreMetrics(text)
		if err != nil {
			return err
		}
		w.peakUnflushed = max(w.peakUnflushed, w.last[node].unflushed)
	}
	return nil
}

func (w *storeWatch) result() *storeResult {
	r := &storeResult{Flushes: math.MaxInt, Snapshots: math.MaxInt, PeakUnflushed: w.peakUnflushed}
	for node, last := range w.last {
		r.Flushes = min(r.Flushes, last.flushes-w.first[node].flushes)
		r.Snapshots = min(r.Snapshots, last.snapshots-w.first[node].snapshots)
	}
	return r
}

// fullest returns the node that had the most unflushed keys in the last sample.
func (w *storeWatch) fullest() (node, unflushed int) {
	for i, m := range w.last {
		if m.unflushed > unflushed {
			node, unflushed = i, m.unflushed
		}
	}
	return node, unflushed
}

// backUp makes the leader take a snapshot, and discards the backup. By themselves, the nodes of a large
// store take one only after many minutes of full load.
func (w *storeWatch) backUp(ctx context.Context, limit time.Duration) error {
	file := w.box.file("steady.seqbackup")
	cmd := w.box.command("seqctl", "backup", file, "--timeout", limit.String(), "--server", w.box.addr(0))
	if err := runUntilDone(ctx, cmd); err != nil {
		return fmt.Errorf("seqctl backup: %w", err)
	}
	return os.Remove(file)
}

// restart kills a node, starts it again, and returns how long it took to be ready and to apply
// every entry that any node had applied in the last sample.
func (w *storeWatch) restart(ctx context.Context, node int) (time.Duration, error) {
	target := 0
	for _, m := range w.last {
		target = max(target, m.applied)
	}
	victim, err := w.box.process(nodeName(node))
	if err != nil {
		return 0, err
	}
	victim.kill()
	began := time.Now()
	if err := w.box.spawn(victim.name, victim.cmd.Path, victim.cmd.Args[1:]...); err != nil {
		return 0, err
	}
	err = w.box.awaitWithin(ctx, restartTimeout, victim.name+" to catch up", func() error {
		if _, err := w.get(ctx, node, "/readyz"); err != nil {
			return err
		}
		if err := w.sample(ctx); err != nil {
			return err
		}
		if w.last[node].applied < target {
			return fmt.Errorf("it has applied %d of %d entries", w.last[node].applied, target)
		}
		return nil
	})
	return time.Since(began), err
}

func (w *storeWatch) get(ctx context.Context, node int, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+seqsvrHTTP(w.box, node)+path, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s of %s: %s: %s", path, nodeName(node), resp.Status, body)
	}
	return string(body), err
}

func parseStoreMetrics(text string) (m storeMetrics, err error) {
	missing := map[string]*int{
		"seqsvr_store_flush_seconds_count": &m.flushes,
		"seqsvr_store_snapshots_total":     &m.snapshots,
		"seqsvr_store_overlay_dirty_keys":  &m.unflushed,
		"seqsvr_store_applied_index":       &m.applied,
		"seqsvr_store_operations_total":    &m.operations,
	}
	for line := range strings.Lines(text) {
		end := strings.IndexAny(line, "{ ")
		if end < 0 || missing[line[:end]] == nil {
			continue
		}
		fields := strings.Fields(line)
		value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
		if err != nil {
			return m, fmt.Errorf("metric %s: %w", line[:end], err)
		}
		*missing[line[:end]] = int(value)
		delete(missing, line[:end])
	}
	for name := range missing {
		return m, fmt.Errorf("the node has no metric %s", name)
	}
	return m, nil
}
