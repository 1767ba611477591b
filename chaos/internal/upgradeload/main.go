// Command upgradeload allocates numbers until its standard input ends, and prints "KEY NUMBER" for
// each. It fails at the first error or out-of-order number. It must use only released API, because
// scripts/rolling-upgrade builds it with both the old and the new SDK.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

const (
	callers     = 4
	keys        = 200
	callEvery   = time.Millisecond
	callTimeout = 10 * time.Second
	runLimit    = 10 * time.Minute
)

func main() {
	ctx, stop := context.WithTimeout(context.Background(), runLimit)
	c, err := client.Dial(ctx, os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			if err := allocate(ctx, c); err != nil {
				log.Fatal(err)
			}
		})
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	stop()
	wg.Wait()
}

func allocate(running context.Context, c *client.Client) error {
	var last [keys]int64
	pace := time.Tick(callEvery)
	for i := 0; running.Err() == nil; i = (i + 1) % keys {
		<-pace
		key := client.UID(uint64(i) * 1000)
		if i%2 == 1 {
			key = client.Name("conv", "chat:"+strconv.Itoa(i))
		}
		var id [16]byte
		_, _ = rand.Read(id[:])
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		r, err := c.Alloc(ctx, key, client.WithRequestID(id))
		cancel()
		if err != nil {
			return err
		}
		if r.First <= last[i] {
			return fmt.Errorf("key %v: %d after %d", key, r.First, last[i])
		}
		last[i] = r.First
		fmt.Println(i, r.First)
	}
	return nil
}
