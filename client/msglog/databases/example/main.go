// Command example has four writers and a reader share a conversation through package msglog.
// Without flags it uses SQLite and an embedded seqsvr in a temporary directory.
//
//	go -C client/msglog/databases run ./example
//	go -C client/msglog/databases run ./example -database postgres://localhost/chat -server 127.0.0.1:7100
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func main() {
	database := flag.String("database", "", "PostgreSQL URL (default: a temporary SQLite file)")
	server := flag.String("server", "", "HOST:PORT of seqsvr (default: an embedded cluster)")
	flag.Parse()
	if err := run(*database, *server, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(database, server string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "msglog-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	driver, dialect := "pgx", msglog.PostgreSQL
	if database == "" {
		driver, dialect = "sqlite", msglog.SQLite
		database = "file:" + filepath.Join(dir, "chat.db") + "?_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"
	} else if !strings.HasPrefix(database, "postgres") {
		return errors.New("-database: want postgres://USER@HOST/DATABASE")
	}
	db, err := sql.Open(driver, database)
	if err != nil {
		return err
	}
	defer db.Close()

	if server == "" {
		embedded, err := cluster.Start(cluster.Options{Dir: dir, Stores: 1, Allocs: 1, Spaces: terms.DevelopmentSpaceTexts()})
		if err != nil {
			return err
		}
		defer embedded.Kill()
		if err := embedded.WaitReady(ctx); err != nil {
			return err
		}
		server = embedded.Endpoints().RPC
	}
	numbers, err := client.Dial(ctx, []string{server})
	if err != nil {
		return err
	}
	defer numbers.Close()

	space := conversationSpace(numbers)
	messages, err := msglog.New(db, msglog.Config{Dialect: dialect, Numbers: numbers, Space: space, Table: "example_messages", ShareTransactions: true})
	if err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, messages.Schema()); err != nil {
		return err
	}
	return chat(ctx, messages, numbers, space, out)
}

// conversationSpace returns chat if the cluster has that space, and otherwise the default space conv.
// Add chat to your own cluster with: seqctl space add chat:name --exact
func conversationSpace(numbers *client.Client) string {
	for _, space := range numbers.Routes().Spaces {
		if space.Name == "chat" {
			return space.Name
		}
	}
	return "conv"
}

func chat(ctx context.Context, messages *msglog.Log, numbers *client.Client, space string, out io.Writer) error {
	room := "room-" + rand.Text()
	// Simulate a writer that allocates number 1 and dies. The reader waits one second, and then
	// marks the number as unused.
	if _, err := numbers.Alloc(ctx, client.Name(space, room)); err != nil {
		return err
	}
	var writers errgroup.Group
	for _, name := range []string{"Ann", "Bo", "Chen", "Dee"} {
		writers.Go(func() (err error) {
			id := rand.Text() // the message is sent twice with this ID, and stored once
			for i := 0; i < 2 && err == nil; i++ {
				_, err = messages.Append(ctx, room, id, []byte("Hello from "+name))
			}
			return err
		})
	}
	if err := writers.Wait(); err != nil {
		return err
	}

	for cursor := int64(0); ; {
		unread, err := messages.Unread(ctx, map[string]int64{room: cursor})
		if err != nil {
			return err
		}
		fmt.Fprintln(out, unread[room], "unread")
		page, err := messages.Read(ctx, room, cursor, 100)
		if err != nil || len(page.Messages) == 0 {
			return err
		}
		for _, m := range page.Messages {
			fmt.Fprintf(out, "%d: %s\n", m.Seq, m.Body)
		}
		cursor = page.Cursor
	}
}
