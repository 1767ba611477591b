package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
)

type storeMetrics struct{ flushes, operations int }

// storeWatch follows the metrics of seqsvr's nodes.
type storeWatch struct {
	box         *sandbox
	first, last [replicas]storeMetrics
}

func seqsvrHTTP(box *sandbox, node int) string { return box.addr(replicas + node) }

func (w *storeWatch) begin(ctx context.Context) error {
	err := w.sample(ctx)
	w.first = w.last
	return err
}

func (w *storeWatch) sample(ctx context.Context) error {
	for node := range replicas {
		text, err := w.metrics(ctx, node)
		if err != nil {
			return err
		}
		w.last[node], err = parseStoreMetrics(text)
		if err != nil {
			return err
		}
	}
	return nil
}

// flushes returns the fewest flushes that any node has done between begin and the last sample.
func (w *storeWatch) flushes() int {
	fewest := math.MaxInt
	for node, last := range w.last {
		fewest = min(fewest, last.flushes-w.first[node].flushes)
	}
	return fewest
}

func (w *storeWatch) metrics(ctx context.Context, node int) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+seqsvrHTTP(w.box, node)+"/metrics", nil)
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
		err = fmt.Errorf("the metrics of %s: %s: %s", nodeName(node), resp.Status, body)
	}
	return string(body), err
}

func parseStoreMetrics(text string) (m storeMetrics, err error) {
	missing := map[string]*int{
		"seqsvr_store_flush_seconds_count": &m.flushes,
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
