// Command kitex calls the Seq and Ids services through generated Kitex clients.
//
//	go run ./client/examples/kitex -server 127.0.0.1:7100
//
// If the cluster has users, set SEQ_TOKEN.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/cloudwego/kitex/client"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"
	"github.com/cloudwego/kitex/transport"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/ids"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
)

func main() {
	server := flag.String("server", "127.0.0.1:7100", "client port of any AllocSvr")
	flag.Parse()
	if err := run(os.Stdout, *server, os.Getenv("SEQ_TOKEN")); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, server, token string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	// This repository's generated clients use gRPC by default. An Ids client that you generate
	// yourself needs the WithTransportProtocol option.
	options := []client.Option{client.WithHostPorts(server), client.WithTransportProtocol(transport.GRPC)}

	seqClient, err := seq.NewClient("seqsvr", options...)
	if err != nil {
		return err
	}
	reply, err := seqClient.Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{42}})
	if err != nil {
		return err
	}
	// A call can succeed while some of its keys fail.
	if len(reply.Failures) > 0 {
		return fmt.Errorf("uid 42: %v: %s", reply.Failures[0].Code, reply.Failures[0].Message)
	}
	fmt.Fprintln(out, "sequence number:", reply.First[0])

	idsClient, err := ids.NewClient("seqsvr", options...)
	if err != nil {
		return err
	}
	created, err := idsClient.New(ctx, &seqpb.NewIdsRequest{Kind: "snowflake", Count: 1})
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "snowflake id:", created.Ids[0].Id)
	return nil
}
