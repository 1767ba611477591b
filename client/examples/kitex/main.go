// Command kitex calls the Seq and Ids services through generated Kitex clients, with TLS, a token and
// retries. It reads the variables that `seqctl user add app --role allocate --env FILE` writes:
// SEQ_SERVER, SEQ_CA, SEQ_TOKEN and SEQ_CLUSTER_ID. Without them, it calls `seqsvr dev`:
//
//	go run ./client/examples/kitex
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"uuid"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func main() {
	c, err := connect(settings{
		Servers: strings.Split(cmp.Or(os.Getenv("SEQ_SERVER"), "127.0.0.1:7100"), ","),
		CAFile:  os.Getenv("SEQ_CA"), Token: os.Getenv("SEQ_TOKEN"), ClusterID: os.Getenv("SEQ_CLUSTER_ID"),
	})
	if err == nil {
		err = run(os.Stdout, c)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, c *connection) error {
	// The deadline must outlast a machine loss, which takes an election and a lease.
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	// The message's ID is the request ID, so that a retry gets the same number.
	messageID := uuid.New()
	reply, err := retry(ctx, c, func(ctx context.Context, n node) (*seqpb.AllocReply, error) {
		return n.seq.Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{42}, RequestIds: [][]byte{messageID[:]}})
	})
	if err != nil {
		return err
	}
	// A call for one key fails as a whole. With several keys, also check reply.Failures.
	fmt.Fprintln(out, "sequence number:", reply.First[0])

	created, err := retry(ctx, c, func(ctx context.Context, n node) (*seqpb.NewIdsReply, error) {
		return n.ids.New(ctx, &seqpb.NewIdsRequest{Kind: "snowflake", Count: 1})
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "snowflake id:", created.Ids[0].Id)
	return nil
}
