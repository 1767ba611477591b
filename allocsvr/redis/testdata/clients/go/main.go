// Command clients tests the server with the redigo and rueidis libraries in their default settings.
// It is a separate module, so that the main module does not depend on them.
//
//	go run . HOST PORT
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	redigo "github.com/gomodule/redigo/redis"
	"github.com/redis/rueidis"
)

func main() {
	log.SetFlags(0)
	addr := net.JoinHostPort(os.Args[1], os.Args[2])
	tryRedigo(addr)
	tryRueidis(addr)
}

func want(what string, got any, err error, expected any) {
	if err != nil || fmt.Sprint(got) != fmt.Sprint(expected) {
		log.Fatalf("%s: %v, %v; want %v", what, got, err, expected)
	}
}

func tryRedigo(addr string) {
	c, err := redigo.Dial("tcp", addr)
	want("redigo: dial", nil, err, nil)
	defer c.Close()
	n, err := redigo.Int64(c.Do("SETNX", "redigo:room", 5000))
	want("redigo: SETNX", n, err, 1)
	n, err = redigo.Int64(c.Do("INCR", "redigo:room"))
	want("redigo: INCR", n, err, 5001)
	n, err = redigo.Int64(c.Do("GET", "redigo:room"))
	want("redigo: GET", n, err, 5001)
	_, err = redigo.Int64(c.Do("GET", "redigo:none"))
	want("redigo: GET of none", err == redigo.ErrNil, nil, true)
	ok, err := redigo.String(c.Do("SET", "redigo:room", 6000))
	want("redigo: SET", ok, err, "OK")
	want("redigo: MULTI", nil, c.Send("MULTI"), nil)
	want("redigo: INCR in it", nil, c.Send("INCR", "redigo:room"), nil)
	want("redigo: INCR in it", nil, c.Send("INCR", "redigo:room"), nil)
	all, err := redigo.Int64s(c.Do("EXEC"))
	want("redigo: EXEC", all, err, []int64{6001, 6002})
}

func tryRueidis(addr string) {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}})
	want("rueidis: connect", nil, err, nil)
	defer c.Close()
	ctx := context.Background()
	const room = "rueidis:room"
	n, err := c.Do(ctx, c.B().Setnx().Key(room).Value("5000").Build()).AsInt64()
	want("rueidis: SETNX", n, err, 1)
	n, err = c.Do(ctx, c.B().Incr().Key(room).Build()).AsInt64()
	want("rueidis: INCR", n, err, 5001)
	n, err = c.Do(ctx, c.B().Get().Key(room).Build()).AsInt64()
	want("rueidis: GET", n, err, 5001)
	err = c.Do(ctx, c.B().Get().Key("rueidis:none").Build()).Error()
	want("rueidis: GET of none", rueidis.IsRedisNil(err), nil, true)
	err = c.Do(ctx, c.B().Set().Key(room).Value("6000").Build()).Error()
	want("rueidis: SET", nil, err, nil)
	err = c.Dedicated(func(d rueidis.DedicatedClient) error {
		rs := d.DoMulti(ctx, d.B().Multi().Build(), d.B().Incr().Key(room).Build(), d.B().Incr().Key(room).Build(), d.B().Exec().Build())
		all, err := rs[3].AsIntSlice()
		want("rueidis: EXEC", all, err, []int64{6001, 6002})
		return nil
	})
	want("rueidis: a transaction", nil, err, nil)
}
