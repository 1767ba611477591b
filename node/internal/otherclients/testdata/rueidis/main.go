// Command rueidis increments counters with the rueidis client in plain, Sentinel and cluster mode.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/redis/rueidis"
)

func main() {
	password, dialer := os.Getenv("SEQ_TOKEN"), net.Dialer{Timeout: 2 * time.Second, KeepAlive: time.Second}
	for _, mode := range []string{"plain", "sentinel", "cluster"} {
		o := rueidis.ClientOption{InitAddress: []string{os.Args[1]}, Password: password, ConnWriteTimeout: 2 * time.Second, Dialer: dialer, ForceSingleClient: mode == "plain"}
		if mode == "sentinel" {
			o.Sentinel = rueidis.SentinelOption{MasterSet: "chat", Password: password, Dialer: dialer}
		}
		go count("rueidis/"+mode, o)
	}
	select {}
}

func count(name string, o rueidis.ClientOption) {
	c, err := rueidis.NewClient(o)
	for ; err != nil; c, err = rueidis.NewClient(o) {
		log.Print(name, ": ", err)
		time.Sleep(time.Second)
	}
	for i := 0; ; i++ {
		key := fmt.Sprint("room:", i%6)
		if n, err := c.Do(context.Background(), c.B().Incr().Key(key).Build()).AsInt64(); err != nil {
			log.Print(name, ": ", err)
		} else {
			fmt.Println(name, key, n)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
