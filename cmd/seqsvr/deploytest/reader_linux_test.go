package deploytest_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	_ "github.com/lib/pq"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// page hands out the shell blocks of a page in their order. The test fails unless it takes all of them.
type page struct {
	s      *shell
	text   string
	blocks [][]string
}

func (s *shell) pageText(name string) string {
	text, err := os.ReadFile("../../../" + name)
	s.must(err)
	return string(text)
}

func (s *shell) openPage(name string) *page {
	p := &page{s: s, text: s.pageText(name)}
	p.blocks = regexp.MustCompile("(?s)```(?:sh|console)\n(.*?)```").FindAllStringSubmatch(p.text, -1)
	s.Cleanup(func() {
		if len(p.blocks) > 0 && !s.Failed() {
			s.Errorf("%s: not run: %s", name, p.blocks[0][1])
		}
	})
	return p
}

func (p *page) next() string {
	if len(p.blocks) == 0 {
		p.s.Fatal("the page has no more commands")
	}
	block := p.blocks[0][1]
	p.blocks = p.blocks[1:]
	return strings.TrimSpace(block)
}

// The pages come in the order of the manual's index.
func TestReaderOfTheManualContinuesImportedConversations(t *testing.T) {
	testenv.NeedPrograms(t, "curl", "redis-server", "redis-cli", "psql", "mariadb", "openssl")
	isolated(t, func(n *network) {
		n.followReadme()
		n.prelude = `seqctl() ( ` + asAdmin + `command seqctl --timeout 1m "$@" ); `
		n.startOldRedis()
		n.followReplaceRedis()
		n.followImportAndExport()
	})
}

func (n *network) followReadme() {
	readme := n.openPage("README.md")
	// The block's other commands build and test this repository.
	dev := n.find(readme.next(), `go run \./cmd/(seqsvr [^#]+)`)
	call, reply, _ := strings.Cut(strings.TrimPrefix(readme.next(), "$ "), "\n")
	n.run("mount -t tmpfs none /dev/shm")
	for _, line := range []string{dev, n.find(n.pageText("docs/operate/deployment.md"), "(seqsvr run --data [^`]+)`")} {
		server := n.start(line)
		awaitReady(server)
		n.run(call, reply)
		stop(server)
	}

	n.run(n.find(n.pageText("docs/start/first-cluster.md"), `(?m)^(seqsvr init .*)$`))
	for i := 1; i <= 3; i++ { // start runs each node's create command.
		n.nodes = append(n.nodes, n.start(on(fmt.Sprint("10.0.0.", i), fmt.Sprintf("seqsvr run --config cluster/n%d/seqsvr.yaml", i))))
	}
	awaitReady(n.nodes...)
	n.run(". cluster/admin/env && seqctl status")
}

// startOldRedis starts the reader's Redis at the addresses that the pages use. Their host name exists only in
// the test's own mount namespace.
func (n *network) startOldRedis() {
	n.run(`ip addr add 10.0.0.5/24 dev lan
		printf '127.0.0.1 localhost\n10.0.0.5 redis.example.org\n' > hosts; mount --bind hosts /etc/hosts
		openssl req -x509 -newkey ed25519 -nodes -keyout redis.key -out redis.crt -subj /CN=redis \
			-addext subjectAltName=DNS:redis.example.org`)
	n.start("redis-server --bind 10.0.0.5 --protected-mode no --tls-port 6380 --tls-auth-clients no " +
		"--tls-cert-file redis.crt --tls-key-file redis.key")
	n.eventually("redis-cli -h 10.0.0.5 SET order:north 700")
	n.run(`redis-cli -h 10.0.0.5 ACL SETUSER reader on '>secret' '~*' +@all
		redis-cli -h 10.0.0.5 -n 3 SET im:seq:lobby 800; redis-cli -h 10.0.0.5 -n 3 HSET im:seq:rooms red 900`)
}

// mapDatabase runs the page's first example of a mapping.
func (n *network) mapDatabase(p *page) {
	n.run(n.find(p.text, "`(seqctl redis map [^`]+)`") + " --yes")
}

func (n *network) expectName(space, name string, want int) {
	n.Helper()
	n.run("seqctl -o json --space "+space+" alloc "+name, fmt.Sprintf(`"first":%d,`, want))
}

const redisAsApp = "REDISCLI_AUTH=$(cat app.token) redis-cli -h 10.0.0.1 -p 7379 --tls --cacert cluster/admin/ca.crt "

func (n *network) followReplaceRedis() {
	p := n.openPage("docs/use/replace-redis.md")
	n.run(p.next())
	n.run(p.next())
	n.run(redisAsApp+"INCR order:north", "701")
	n.expectName("chat", "order:north", 702)
	n.run(n.find(p.text, "`(seqctl space add [^`]+)`"))

	// TestMigrationFromRedisAndRollbackSucceedUnderLoad in node/cluster runs the cutover's commands.
	for len(p.blocks) > 0 && strings.HasPrefix(p.blocks[0][1], "$ seqctl cutover ") {
		p.next()
	}
}

// startOldDatabases starts the reader's SQL servers, and points their clients at them.
func (n *network) startOldDatabases() {
	postgres := n.find(servers.PostgreSQL(n.T, "postgres", "fsync=off"), "host=(.*)")
	n.settings = append(n.settings, "PGUSER=test", "PGHOST="+postgres)
	n.run(`psql postgres -c 'CREATE DATABASE shop'
		psql shop -c "CREATE SEQUENCE orders; SELECT setval('orders', 300, false)"; mkdir maria`)

	options := "--no-defaults --socket=" + n.dir + "/maria/socket"
	n.start("/usr/sbin/mariadbd " + options + " --datadir=$PWD/maria --user=root --skip-networking " +
		"--skip-grant-tables --innodb-log-file-size=8M")
	n.prelude += `mariadb() { command mariadb ` + options + ` "$@"; }; mysql() { mariadb "$@"; }; `
	n.eventually("mariadb -e 'SELECT 1'")
	n.run(`mariadb -e "CREATE DATABASE im; CREATE TABLE im.conversations AS SELECT 'alice:bob' id, 5000 max_seq;
		CREATE DATABASE shop; CREATE SEQUENCE shop.invoices START WITH 400"`)
}

func (n *network) followImportAndExport() {
	p := n.openPage("docs/use/import-export.md")
	n.startOldDatabases()
	n.run("echo alice:bob,9000 > counters.csv\n" + p.next())
	n.expectName("chat", "alice:bob", 5001)
	n.run(redisAsApp+"INCR alice:bob", "5002")
	n.run("echo order:south,60 | seqctl import - --db 0;"+redisAsApp+"INCR order:south", "\n61\n")

	n.run(p.next())
	n.expectName("conv", "orders", 300)
	n.expectName("conv", "invoices", 400)

	n.mapDatabase(p)
	n.run("export SSL_CERT_FILE=redis.crt REDIS_PASSWORD=secret; " + p.next())
	n.expectName("chat", "im:seq:lobby", 801)
	n.run(redisAsApp+"-n 3 HINCRBY im:seq:rooms red 1", "901")

	n.run(`seqctl alloc 7; echo alice:bob > names.txt; printf 'key,field\nim:seq:rooms,red\n' > fields.csv`)
	n.run(p.next())
	n.run("cat uids.csv names.csv hashes.csv", "7,1", "alice:bob,5002", "im:seq:rooms,red,901")
}
