package idkinds_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/node/idkinds"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testenv.IgnoreKitex()...) }

type message interface {
	Marshal([]byte) ([]byte, error)
	Unmarshal([]byte) error
}

// call makes a plain gRPC call, as a client in any language would.
func call(h http.RoundTripper, addr, method string, q, reply message) error {
	body, err := q.Marshal(make([]byte, 5))
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(body[1:], uint32(len(body)-5))
	r, err := http.NewRequest(http.MethodPost, "http://"+addr+"/seqsvr.v1.Ids/"+method, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/grpc")
	r.Header.Set("TE", "trailers")
	rep, err := h.RoundTrip(r)
	if err != nil {
		return err
	}
	defer rep.Body.Close()
	if body, err = io.ReadAll(rep.Body); err != nil {
		return err
	}
	if text := rep.Header.Get("Grpc-Message") + rep.Trailer.Get("Grpc-Message"); text != "" || len(body) < 5 {
		return errors.New(text)
	}
	return reply.Unmarshal(body[5:])
}

func TestIDsAreUniqueAcrossConcurrentCallersAndNodes(t *testing.T) {
	c := cluster.StartFor(t, cluster.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	h := &http.Transport{Protocols: new(http.Protocols)}
	h.Protocols.SetUnencryptedHTTP2(true)
	defer h.CloseIdleConnections()

	var mu sync.Mutex
	seen := map[string]bool{}
	var callers sync.WaitGroup
	for _, kind := range idkinds.Names() {
		for _, addr := range c.Addrs() {
			for range 4 {
				callers.Go(func() {
					var made seqpb.NewIdsReply
					if err := call(h, addr, "New", &seqpb.NewIdsRequest{Kind: kind, Count: 500}, &made); err != nil || len(made.Ids) != 500 {
						t.Errorf("%d ids of kind %s: %v", len(made.Ids), kind, err)
						return
					}
					var read seqpb.Id
					if err := call(h, addr, "Parse", &seqpb.ParseIdRequest{Kind: kind, Id: made.Ids[0].Id}, &read); err != nil || read.Time != made.Ids[0].Time {
						t.Errorf("%v reads as %v: %v", made.Ids[0], &read, err)
					}
					mu.Lock()
					defer mu.Unlock()
					for _, id := range made.Ids {
						if seen[kind+id.Id] {
							t.Errorf("%s %s came twice", kind, id.Id)
						}
						seen[kind+id.Id] = true
					}
				})
			}
		}
	}
	callers.Wait()
	if err := call(h, c.Addrs()[0], "New", &seqpb.NewIdsRequest{Kind: "snowflake"}, &seqpb.NewIdsReply{}); err == nil || err.Error() != "INVALID_ARGUMENT: invalid count 0: want 1 to 10000" {
		t.Errorf("no ids: %v", err)
	}
	if err := c.Stop(ctx); err != nil {
		t.Errorf("nodes that made ids do not stop: %v", err)
	}
}
