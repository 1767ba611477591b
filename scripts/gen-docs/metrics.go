package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/seqsvr/seqsvr/internal/certs/expiry"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
)

const metricsIntro = "# Metrics\n\n" +
	"Each node serves these at `/metrics` on its HTTP port, along with the standard `go_*` and `process_*` metrics. " +
	"Some appear only once they have a value. See [monitoring](../operate/monitoring.md) for the alerts.\n"

type metric struct {
	kind, help string
	labels     []string
}

// metricsPage starts a small cluster in dir and lists what its nodes export.
func metricsPage(ctx context.Context, dir string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	storeHTTP, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer storeHTTP.Close()
	c, err := cluster.Start(cluster.Options{
		Dir: dir, Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0", Redis: "127.0.0.1:0",
		Store: func(cfg *node.StoreConfig) { cfg.HTTP = storeHTTP },
	})
	if err != nil {
		return "", err
	}
	defer c.Kill()
	if err := c.WaitReady(ctx); err != nil {
		return "", err
	}
	// Labelled histograms are exported only after their first observation.
	if _, err := fetch(ctx, http.MethodPost, c.Endpoints().HTTP+"/v1/alloc", `{"key":"1"}`); err != nil {
		return "", err
	}
	alloc, err := metricsTable(ctx, c.Endpoints().HTTP, c.Alloc(0).Collector())
	if err != nil {
		return "", err
	}
	store, err := metricsTable(ctx, storeHTTP.Addr().String(), c.Store(0).Collector())
	return metricsIntro + "\n## allocsvr\n\n" + alloc + "\n## storesvr\n\n" + store, err
}

// metricsTable lists a node's metrics, including those that have no value yet.
func metricsTable(ctx context.Context, addr string, c prometheus.Collector) (string, error) {
	all, err := declared(c)
	if err != nil {
		return "", err
	}
	text, err := fetch(ctx, http.MethodGet, addr+"/metrics", "")
	if err != nil {
		return "", err
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		return "", err
	}
	for name, f := range families {
		m := metric{kind: strings.ToLower(f.GetType().String()), help: f.GetHelp()}
		for _, l := range f.GetMetric()[0].GetLabel() {
			m.labels = append(m.labels, l.GetName())
		}
		all[name] = m
	}
	var b strings.Builder
	b.WriteString("| Metric | Type | Labels | Description |\n|---|---|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if m := all[name]; strings.HasPrefix(name, "seqsvr_") {
			slices.Sort(m.labels)
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", name, m.kind, strings.Join(m.labels, ", "), cell(m.help))
		}
	}
	return b.String(), nil
}

// descriptor matches the text of a prometheus.Desc, which has no accessors.
var descriptor = regexp.MustCompile(`fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*").*variableLabels: \{(.*?)\}`)

// declared lists the metrics that a collector describes. It infers each metric's type from its
// name, because Prometheus descriptors do not include the type.
func declared(c prometheus.Collector) (map[string]metric, error) {
	ch := make(chan *prometheus.Desc)
	go func() {
		defer close(ch)
		c.Describe(ch)
		ch <- expiry.Desc // Every node with TLS exports it.
	}()
	var texts []string
	for d := range ch {
		texts = append(texts, d.String())
	}
	all := map[string]metric{}
	for _, text := range texts {
		parts := descriptor.FindStringSubmatch(text)
		if parts == nil {
			return nil, fmt.Errorf("cannot parse the descriptor %s", text)
		}
		help, err := strconv.Unquote(parts[2])
		if err != nil {
			return nil, fmt.Errorf("help of %s: %w", parts[1], err)
		}
		m := metric{kind: "gauge", help: help, labels: strings.Split(parts[3], ",")}
		if strings.HasSuffix(parts[1], "_total") {
			m.kind = "counter"
		}
		all[parts[1]] = m
	}
	return all, nil
}

func fetch(ctx context.Context, method, target, body string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s %s: %s: %s", method, target, resp.Status, reply)
	}
	return string(reply), err
}
