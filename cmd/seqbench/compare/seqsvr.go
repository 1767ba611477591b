package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/node/answers"
)

const space = "conv"

type seqsvrCluster struct {
	box   *sandbox
	tls   cli.TLS
	exact bool
	// sdk is the first of the clients.
	sdk     *client.Client
	clients []*client.Client
}

func seqsvrPeers(box *sandbox) string {
	return strings.Join(eachNode(func(i int) string { return nodeName(i) + "=" + box.addr(i) }), ",")
}

func startSeqsvr(ctx context.Context, box *sandbox) (deployment, error) {
	s := &seqsvrCluster{box: box}
	return s, s.start(ctx)
}

// startSeqsvrExact starts seqsvr with the benchmark's spaces in exact mode, in which the SDK gives
// every call a request ID.
func startSeqsvrExact(ctx context.Context, box *sandbox) (deployment, error) {
	s := &seqsvrCluster{box: box, exact: true}
	return s, s.start(ctx)
}

// servesMetrics reports whether the nodes get an HTTP port. The benchmark reads it only without TLS.
func (s *seqsvrCluster) servesMetrics() bool {
	return s.tls.CA == "" && (s.box.runs(steadyWorkload) || s.box.runsUsers())
}

func (s *seqsvrCluster) start(ctx context.Context) (err error) {
	box := s.box
	if box.runsFleet() {
		if s.tls, err = box.makeCertificates(); err != nil {
			return err
		}
	}
	for i, name := range eachNode(nodeName) {
		httpAddr := ""
		if s.servesMetrics() {
			httpAddr = seqsvrHTTP(box, i)
		}
		args := []string{
			"run", "--node", name, "--peers", seqsvrPeers(box), "--listen", box.addr(i),
			"--redis=", "--http=" + httpAddr, "--data", box.file(name), "--arena-dir", box.shm,
			"--raft-timeout", failureTimeout.String(), "--backup-dir=", // No other system makes backups during a run.
		}
		if s.exact {
			// A switch would not do: for a minute after it, calls with request IDs go through their keys' owners.
			args = append(args, "--spaces", client.DefaultSpace+":uid:exact,"+space+":name:exact")
		} else {
			args = append(args, "--spaces", client.DefaultSpace+":uid,"+space+":name")
		}
		if s.tls.CA != "" {
			args = append(args, "--tls-dir", box.file("tls", name), "--initial-admin", "admin")
		}
		if _, err := box.output("seqsvr", append([]string{"create"}, args[1:]...)...); err != nil {
			return err
		}
		if err := box.spawn(name, "seqsvr", args...); err != nil {
			return err
		}
	}
	_, err = s.victim(ctx)
	return err
}

func (s *seqsvrCluster) seqctl(args ...string) ([]byte, error) {
	args = append(args, "--server", s.box.addr(0), "--ca", s.tls.CA, "--cert", s.tls.Cert, "--key", s.tls.Key)
	return s.box.output("seqctl", args...)
}

// victim returns the process to kill, which is the Raft leader. It first waits until the keys are
// balanced across the nodes.
func (s *seqsvrCluster) victim(ctx context.Context) (p *process, err error) {
	err = s.box.await(ctx, "a balanced cluster", func() error {
		out, err := s.seqctl("status", "--output", "json")
		if err != nil {
			return err
		}
		var status answers.Status
		if err := json.Unmarshal(out, &status); err != nil {
			return err
		}
		for _, set := range status.Sets {
			for _, store := range set.Stores {
				if store.Role == "leader" && balanced(set) {
					p, err = s.box.process(store.ID)
					return err
				}
			}
		}
		return fmt.Errorf("the status is %s", out)
	})
	return p, err
}

func balanced(set answers.Set) bool {
	underloaded := slices.ContainsFunc(set.Allocs, func(a answers.Alloc) bool { return a.Sections < set.Sections/(replicas+1) })
	return !underloaded && len(set.Allocs) == replicas && set.Unowned == 0 && set.Moving == 0
}

// connect ignores the timeout, because the SDK detects a lost node and retries within a call.
func (s *seqsvrCluster) connect(ctx context.Context, _ time.Duration) (bench.Driver, error) {
	for len(s.clients) < max(s.box.clients, 1) {
		c, err := s.dial(ctx)
		if err != nil {
			return nil, err
		}
		s.clients = append(s.clients, c)
	}
	s.sdk = s.clients[0]
	return s.increment, nil
}

func (s *seqsvrCluster) anyClient() *client.Client { return s.clients[rand.IntN(len(s.clients))] }

// dial returns a new client, which the sandbox closes.
func (s *seqsvrCluster) dial(ctx context.Context) (*client.Client, error) {
	return s.dialFor(ctx, s.box)
}

// dialFor returns a new client, which the given sandbox closes.
func (s *seqsvrCluster) dialFor(ctx context.Context, owner *sandbox) (*client.Client, error) {
	config, err := s.tls.Config()
	if err != nil {
		return nil, err
	}
	opts := []client.Option{client.WithBudget(callTimeout)}
	if config != nil {
		opts = append(opts, client.WithTLS(config))
	}
	c, err := client.Dial(ctx, eachNode(s.box.addr), opts...)
	if err != nil {
		return nil, err
	}
	owner.onClose(func() { c.Close() })
	return c, nil
}

// keyOf returns a uid for a decimal number, and otherwise a name of the benchmark's space.
func keyOf(name string) client.Key {
	// Looking at the first byte spares names the cost of an error.
	if name[0] <= '9' {
		if uid, err := strconv.ParseUint(name, 10, 64); err == nil {
			return client.UID(uid)
		}
	}
	return client.Name(space, name)
}

func (s *seqsvrCluster) increment(names []string, numbers []uint64) error {
	if len(names) == 1 {
		return s.allocOne(names[0], &numbers[0])
	}
	return s.allocMany(requestsFor(names), numbers)
}

func (s *seqsvrCluster) allocOne(name string, number *uint64, opts ...client.CallOption) error {
	r, err := s.anyClient().Alloc(context.Background(), keyOf(name), opts...)
	*number = uint64(r.First)
	return err
}

func requestsFor(names []string) []client.Request {
	requests := make([]client.Request, len(names))
	for i, name := range names {
		requests[i] = client.Request{Key: keyOf(name), N: 1}
	}
	return requests
}

func (s *seqsvrCluster) allocMany(requests []client.Request, numbers []uint64) error {
	replies, err := s.anyClient().AllocMany(context.Background(), requests)
	for i, r := range replies {
		if r.Err != nil {
			return r.Err
		}
		numbers[i] = uint64(r.First)
	}
	return err
}

func (s *seqsvrCluster) gaps(ctx context.Context, name string) (spans []span, err error) {
	gaps, err := s.sdk.Gaps(ctx, client.Name(space, name))
	for _, g := range gaps {
		spans = append(spans, span{uint64(g.From), uint64(g.To)})
	}
	return spans, err
}

func (s *seqsvrCluster) prefill(ctx context.Context, n int) error {
	cmd := s.box.command("seqctl", "import", "-", "--yes", "--space", space, "--server", s.box.addr(0))
	input, counters := io.Pipe()
	defer input.Close()
	go func() { counters.CloseWithError(writeCounters(counters, n)) }()
	cmd.Stdin = input
	if err := runUntilDone(ctx, cmd); err != nil {
		return fmt.Errorf("seqctl import: %w", err)
	}
	return nil
}

// runUntilDone runs a command, and kills it if ctx ends first. An error has the end of its output.
func runUntilDone(ctx context.Context, cmd *exec.Cmd) error {
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() }) // The command may have just ended.
	defer stop()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, output.Bytes()[max(0, output.Len()-600):])
	}
	return nil
}

func writeCounters(to io.Writer, n int) error {
	w := bufio.NewWriter(to)
	for i := range n {
		if _, err := w.WriteString(steadyName(i) + ",1\n"); err != nil {
			return err
		}
	}
	return w.Flush()
}
