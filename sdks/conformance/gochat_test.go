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
	db, err := sql.Open("postgres", "sslmode=disable binary_parameters=yes") // the latter for PgBouncer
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
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: space, Table: "messages"})
	if err != nil {
		return err
	}
	if command == "follow" {
		return goFollow(ctx, numbers, log, room)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		id, text, _ := strings.Cut(lines.Text(), " ")
		if command == "groups" {
			if err := sendToGroup(ctx, log, id, text); err != nil {
				return err
			}
			fmt.Println(id)
			continue
		}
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

func goFollow(ctx context.Context, numbers *client.Client, log *msglog.Log, room string) error {
	gateway, err := log.NewGateway(ctx, numbers, nil)
	if err != nil {
		return err
	}
	subscription, err := gateway.Add(room, 0)
	if err != nil {
		return err
	}
	for {
		page, err := subscription.Next(ctx)
		if err != nil {
			return err
		}
		for _, m := range page.Messages {
			fmt.Println(room, m.Seq, string(m.Body))
		}
	}
}
