package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const natsConfig = `server_name: %q
listen: %q
jetstream { store_dir: %q, sync_interval: always }
cluster { name: bench, listen: %q, routes: [%s] }
`

type natsCluster struct {
	box    *sandbox
	stream jetstream.Stream
}

func startNATS(ctx context.Context, box *sandbox) (deployment, error) {
	routes := strings.Join(eachNode(func(i int) string { return strconv.Quote("nats://" + box.addr(replicas+i)) }), ",")
	for i, name := range eachNode(nodeName) {
		config := fmt.Appendf(nil, natsConfig, name, box.addr(i), box.file(name), box.addr(replicas+i), routes)
		if err := os.WriteFile(box.file(name+".conf"), config, 0o600); err != nil {
			return nil, err
		}
		if err := box.spawn(name, "nats-server", "--config", box.file(name+".conf")); err != nil {
			return nil, err
		}
	}
	n := &natsCluster{box: box}
	js, err := n.dial(eachNode(box.addr), time.Second)
	if err != nil {
		return nil, err
	}
	config := jetstream.StreamConfig{
		Name: "counters", Subjects: []string{"c.*"}, Replicas: replicas, Storage: jetstream.FileStorage, AllowMsgCounter: true,
	}
	if box.longRun {
		config.MaxMsgsPerSubject = 1 // A counter needs only its last message.
	}
	err = box.await(ctx, "a counter stream", func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		n.stream, err = js.CreateStream(ctx, config)
		return err
	})
	if err == nil && !n.stream.CachedInfo().Config.AllowMsgCounter {
		err = errors.New("counters need nats-server 2.12 or later")
	}
	return n, err
}

func (n *natsCluster) dial(addrs []string, timeout time.Duration) (jetstream.JetStream, error) {
	conn, err := nats.Connect(strings.Join(addrs, ","), nats.DontRandomize(),
		nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(awaitEvery))
	if err != nil {
		return nil, err
	}
	n.box.onClose(conn.Close)
	return jetstream.New(conn, jetstream.WithPublishAsyncTimeout(timeout), jetstream.WithPublishAsyncMaxPending(1<<16))
}

func (n *natsCluster) victim(ctx context.Context) (p *process, err error) {
	err = n.box.await(ctx, "the stream's leader", func() error {
		info, err := n.stream.Info(ctx)
		if err == nil {
			p, err = n.box.process(info.Cluster.Leader)
		}
		return err
	})
	return p, err
}

// connect prefers the leader of the NATS stream, which saves a network hop.
func (n *natsCluster) connect(ctx context.Context, timeout time.Duration) (bench.Driver, error) {
	leader, err := n.victim(ctx)
	if err != nil {
		return nil, err
	}
	addrs := eachNode(n.box.addr)
	for i := range addrs {
		if nodeName(i) == leader.name {
			addrs[0], addrs[i] = addrs[i], addrs[0]
		}
	}
	js, err := n.dial(addrs, timeout)
	increment := nats.Header{"Nats-Incr": {"+1"}}
	return func(names []string, numbers []uint64) (err error) {
		acks := make([]jetstream.PubAckFuture, len(names))
		for i, name := range names {
			if acks[i], err = js.PublishMsgAsync(&nats.Msg{Subject: "c." + name, Header: increment}, jetstream.WithRetryAttempts(0)); err != nil {
				return err
			}
		}
		for i := 0; i < len(acks) && err == nil; i++ {
			select {
			case ack := <-acks[i].Ok():
				numbers[i], err = strconv.ParseUint(ack.Value, 10, 64)
			case err = <-acks[i].Err():
			}
		}
		return err
	}, err
}

func (n *natsCluster) prefill(ctx context.Context, count int) error {
	increment, err := n.connect(ctx, callTimeout)
	if err != nil {
		return err
	}
	return fillInBatches(ctx, count, batchTarget, steadyName, func(names []string) error { return increment(names, make([]uint64, len(names))) })
}
