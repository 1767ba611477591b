//go:build linux

package conformance

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"io"
	"os"
	"strings"

	_ "github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// goChatArgument makes the test binary run goChat, so that a test can kill it.
const goChatArgument = "chat"

// goChat does with the Go package what the other languages' examples do with the SQL functions.
func goChat(command, space, room string) error {
	ctx := context.Background()
	db, err := sql.Open("postgres", "sslmode=disable")
	if err != nil {
		return err
	}
	if err := db.PingContext(ctx); err != nil {
		return err
	}
	numbers, err := client.Dial(ctx, strings.Split(os.Getenv("SEQ_SERVER"), ","),
		client.WithCAFile(os.Getenv("SEQ_CA")), client.WithToken(os.Getenv("SEQ_TOKEN")), client.WithBudget(patience))
	if err != nil {
		return err
	}
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: space})
	if err != nil {
		return err
	}
	if command == "follow" {
		return goFollow(ctx, numbers, log, space, room)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		id, text, _ := strings.Cut(lines.Text(), " ")
		if command == "fan-out" {
			if err := fanOut(ctx, db, numbers, id); err != nil {
				return err
			}
			fmt.Println(id)
			continue
		}
		receipt, err := log.Append(ctx, room, id, []byte(text))
		if err != nil {
			return err
		}
		fmt.Println(receipt.Seq)
	}
	return io.EOF
}

func goFollow(ctx context.Context, numbers *client.Client, log *msglog.Log, space, room string) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var cursor int64
	fail(numbers.WatchKeys(ctx, []client.Key{client.In(space, room)}, func(news client.KeyNews) {
		for _, reading := range news.Readings {
			for cursor < reading.Current {
				page, err := log.Follow(ctx, room, cursor, reading.Current, 100)
				if err != nil {
					fail(err)
					return
				}
				for _, m := range page.Messages {
					fmt.Println(m.Seq, string(m.Body))
				}
				cursor = page.Cursor
			}
		}
	}))
	return context.Cause(ctx)
}
