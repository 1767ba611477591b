package deploytest_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const tableHeading = "Continue from the message table"

// chat is an application with a message log, a gateway, and two devices in each conversation.
type chat struct {
	*network
	db      *sql.DB
	numbers *client.Client
	log     *msglog.Log
	gateway *msglog.Gateway
	sent    map[string][]string
	devices []*device
}

type device struct {
	conversation string
	cursor       int64
	received     []string
	subscription *msglog.Subscription
}

func (c *chat) start() {
	var err error
	c.numbers = c.dialAsApp("10.0.0.1:7100")
	c.log, err = msglog.New(c.db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: c.numbers, Space: "chat", Table: "messages"})
	c.must(err)
	_, err = c.db.Exec(c.log.Schema())
	c.must(err)
	c.gateway, err = c.log.NewGateway(c.Context(), c.numbers, func(error) {})
	c.must(err)
	c.Cleanup(c.gateway.Close)
}

func (c *chat) stop() {
	c.gateway.Close()
	c.must(c.numbers.Close())
	for _, d := range c.devices {
		d.subscription = nil
	}
}

// send appends messages, of which the last must get the given number.
func (c *chat) send(conversation string, messages int, wantLast int64) {
	c.Helper()
	if c.sent[conversation] == nil {
		c.devices = append(c.devices, &device{conversation: conversation}, &device{conversation: conversation})
	}
	var r msglog.Receipt
	for range messages {
		id := fmt.Sprint("m", len(c.sent[conversation]))
		var err error
		r, err = c.log.Append(c.Context(), conversation, id, []byte(id))
		c.must(err)
		c.sent[conversation] = append(c.sent[conversation], id)
	}
	if r.Seq != wantLast {
		c.Fatalf("%q has reached %d, want %d", conversation, r.Seq, wantLast)
	}
}

// deliver lets every nth device receive what it lacks, and checks that it has each message once.
func (c *chat) deliver(nth int) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	for i := 0; i < len(c.devices); i += nth {
		d, want := c.devices[i], c.sent[c.devices[i].conversation]
		if d.subscription == nil {
			var err error
			d.subscription, err = c.gateway.Add(d.conversation, d.cursor)
			c.must(err)
		}
		for len(d.received) < len(want) {
			page, err := d.subscription.Next(ctx)
			c.must(err)
			for _, m := range page.Messages {
				d.received = append(d.received, m.ID)
			}
			d.cursor = page.Cursor
		}
		if !slices.Equal(d.received, want) {
			c.Fatalf("a device in %q has %v, want %v", d.conversation, d.received, want)
		}
	}
}

// exportLine returns the manual's commands for one database.
func (n *network) exportLine(database string) string {
	lines := strings.Split(n.blocksOf("recovery", tableHeading)[0], "\n")
	at := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, "# "+database) })
	return lines[0] + "\n" + lines[at] + "\n"
}

func TestChatContinuesFromItsMessageTableAfterAllStoresAreLost(t *testing.T) {
	isolated(t, func(n *network) {
		source := servers.PostgreSQL(t, "postgres", "fsync=off")
		n.settings = append(n.settings, "PGUSER=test", "PGHOST="+n.find(source, "host=(.*)"))
		n.run("psql postgres -c 'CREATE DATABASE chat'")
		db, err := sql.Open("postgres", strings.Replace(source, "///postgres", "///chat", 1))
		n.must(err)
		defer db.Close()
		n.follow(n.blocks("Bootstrap a cluster"))
		n.run(asAdmin + "seqctl space list | grep -q ^chat || seqctl space add chat:name --exact")
		c := &chat{network: n, db: db, sent: map[string][]string{}}
		c.start()

		const odd = `群 "a,b"`
		c.send("alice:bob", 58, 58)
		c.send("007", 7, 7)
		c.send("purged", 5, 5)
		n.run(asAdmin + "mkdir backups; seqctl backup backups/old.seqbackup")
		c.deliver(1)
		c.send("alice:bob", 2, 60)
		c.send(odd, 3, 3)
		c.send("purged", 1, 6)
		n.run(asAdmin + "seqctl --space chat advance gapped --to 1000")
		c.send("gapped", 1, 1001)
		c.deliver(1)
		n.must(c.log.Purge(t.Context(), "purged", 6))
		c.send("alice:bob", 1, 61)
		c.deliver(2) // Half of the devices are offline.

		for _, node := range n.nodes {
			node.kill()
		}
		n.nodes = nil
		n.run("rm -r 10.0.0.[123]/lib/* 10.0.0.[123]/shm/*")
		c.stop()
		runbook := n.blocksOf("recovery", tableHeading)
		n.run(n.exportLine("PostgreSQL"))
		n.follow([]string{strings.Replace(runbook[1], "--counters", "--backup backups --counters", 1)})
		// This writer took its number before the disaster, and commits after the export.
		n.run(`psql chat -c "INSERT INTO messages VALUES ('007', 8, 8, 0, 'm7', 'm7')"`)
		c.sent["007"] = append(c.sent["007"], "m7")
		n.run(n.exportLine("PostgreSQL") + runbook[2])

		c.start()
		c.deliver(2)
		for conversation, next := range map[string]int64{"alice:bob": 62, "007": 9, odd: 4, "purged": 7, "gapped": 1002, "new": 1} {
			c.send(conversation, 1, next)
		}
		c.deliver(1)
		n.run(asAdmin+"seqctl --space chat gaps alice:bob -o json", `"gaps":[]`)
	})
}

func TestEveryNameSurvivesTheManualsExportFromEachDatabase(t *testing.T) {
	testenv.NeedPrograms(t, "sqlite3", "mariadb")
	isolated(t, func(n *network) {
		n.startOldDatabases()
		n.run(`psql postgres -c 'CREATE DATABASE chat'; mariadb -e 'CREATE DATABASE chat'`)
		node := n.serve("--spaces uid:uid,chat:name:exact --lease-ttl 5s")
		n.eventually(ctlAt(1) + fmt.Sprintf(`status -o json | grep '"cluster_version":%d'`, state.MaxVersion))
		n.run("mkdir backups;" + ctlAt(1) + "backup backups/empty.seqbackup")
		for seed, c := range []struct{ database, shell, column, literal, keyFormat string }{
			{"PostgreSQL", "psql -q -v ON_ERROR_STOP=1 chat", `TEXT COLLATE "C"`, `convert_from('\x%x', 'UTF8')`, "text"},
			{"MySQL", "mariadb chat", "VARBINARY(255)", "x'%x'", "escaped"},
			{"SQLite", "sqlite3 -bail chat.db", "TEXT", "CAST(x'%x' AS TEXT)", "text"},
		} {
			names := slices.Concat(testenv.OddNameParts, testenv.OddName(testenv.Rand(uint64(seed), 1), 2000))
			names = slices.Compact(slices.Sorted(slices.Values(names)))
			if c.database == "PostgreSQL" { // It cannot store a zero byte in text.
				names = slices.DeleteFunc(names, func(name string) bool { return strings.Contains(name, "\x00") })
			}
			var rows []string
			var keys []client.Key
			for i, name := range names {
				literal := fmt.Sprintf(c.literal, name)
				rows, keys = append(rows, fmt.Sprintf("(%s, 0), (%[1]s, %d)", literal, i+1)), append(keys, client.Name("chat", name))
			}
			table := fmt.Sprintf("CREATE TABLE messages (conversation %s, last_seq BIGINT);\nINSERT INTO messages VALUES %s;\n",
				c.column, strings.Join(rows, ",\n"))
			n.must(os.WriteFile(filepath.Join(n.dir, "table.sql"), []byte(table), 0o600))
			n.run(c.shell + " < table.sql")

			node.kill()
			// The result of the previous round has the names of another table.
			n.run("rm -rf 10.0.0.1/lib/* 10.0.0.1/shm/* backups/s1-*")
			n.run("export LC_ALL=C\n" + n.exportLine(c.database))
			n.run(recoverLine(node, "--backup backups --counters chat=last.csv --key-format "+c.keyFormat),
				fmt.Sprintf(" %d keys are new", len(names)))
			node = n.start(node.line)
			awaitReady(node)
			n.run(ctlAt(1)+"--space chat import last.csv --yes --key-format "+c.keyFormat, fmt.Sprintf("0 raised, %d unchanged", len(names)))
			numbers := n.dial("10.0.0.1:7100")
			for i, key := range keys {
				if last, err := numbers.Current(t.Context(), key); err != nil || last != int64(i+1) {
					t.Fatalf("%s: %+q is at %d, want %d: %v", c.database, names[i], last, i+1, err)
				}
			}
		}
	})
}
