// Command small is a minimal SDK user. A test builds it to measure the SDK's effect on binary size.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/seqsvr/seqsvr/client"
)

func main() {
	c, err := client.Dial(context.Background(), os.Args[1:])
	if err == nil {
		defer c.Close()
		var r client.Result
		if r, err = c.Alloc(context.Background(), client.UID(42)); err == nil {
			fmt.Println(r.First)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}
