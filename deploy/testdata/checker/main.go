// The checker is the client pod of scripts/check-kubernetes. It takes numbers in the spaces that its arguments
// name until it is killed, and prints one line for each event:
//
//	round N    every key has had its Nth call
//	retry ...  a call failed, and is repeated with its request ID
//	gap ...    a key skipped numbers, and the reply declared that
//	FAULT ...  a number was repeated, or skipped without notice
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// keysPerSpace is enough for every node and every Set to own some keys.
const keysPerSpace = 24

func main() {
	c, err := client.Dial(context.Background(), []string{os.Getenv("SEQ_SERVER")},
		client.WithCAFile(os.Getenv("SEQ_CA")), client.WithToken(os.Getenv("SEQ_TOKEN")), client.WithBudget(10*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	last := map[client.Key]int64{}
	for round := 1; ; round++ {
		for _, space := range os.Args[1:] {
			for i := range keysPerSpace {
				key := client.Name(space, fmt.Sprint("room-", i))
				result := take(c, key)
				switch before, gap := last[key], result.Discontinuity; {
				case result.First == before+1:
				case result.First > before && gap != nil && gap.From <= before+1 && gap.To == result.First-1:
					fmt.Printf("gap in %s %v: %d after %d\n", space, key, result.First, before)
				default:
					fmt.Printf("FAULT in %s %v: %d after %d\n", space, key, result.First, before)
				}
				last[key] = result.First
			}
		}
		fmt.Println("round", round)
		<-time.After(200 * time.Millisecond)
	}
}

// take repeats a call until it succeeds. The request ID keeps a lost reply from skipping a number.
func take(c *client.Client, key client.Key) client.Result {
	var id [16]byte
	_, _ = rand.Read(id[:])
	for {
		result, err := c.Alloc(context.Background(), key, client.WithRequestID(id))
		if err == nil {
			return result
		}
		fmt.Println("retry after:", err)
		<-time.After(time.Second)
	}
}
