package deploytest_test

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestAdviceOfImportAndCutover(t *testing.T) {
	testenv.NeedPrograms(t, "redis-server", "redis-cli", "openssl")
	const (
		withChat = "--spaces uid:uid,conv:name,chat:name:exact"
		port     = "redis-cli -h 10.0.0.1 -p 7379 "
	)
	eachIsolated(t, map[string]func(*network){
		"CutoverPassesOverChat": func(n *network) {
			n.startOldRedis()
			n.serve(withChat)
			cutover := ctlAt(1) + "cutover "
			start := cutover + "start --redis 10.0.0.5:6379 --pattern 'order:*' --yes"
			forChat := n.advice(start+" --db 0", `could mean space conv or chat.* and seqctl (redis map \S+) counts in chat`)
			n.run(ctlAt(1) + forChat + " --yes")
			n.run(start + " 2> warnings; ! grep chat warnings")
			n.run(cutover + "here --yes;" + cutover + "end --yes")
			n.run(port+"INCR order:north", "701")
			n.run(ctlAt(1)+"--space chat alloc order:north -o json", `"first":702,`)
		},
		"ImportPassesOverChat": func(n *network) {
			n.startOldRedis()
			n.serve(withChat)
			command := ctlAt(1) + "import --redis 10.0.0.5:6379"
			n.run(ctlAt(1) + n.advice(command, `seqctl (redis map \S+), and import again`) + " --yes")
			n.run(command)
			n.run(port+"INCR order:north", "701")
			n.run(ctlAt(1)+"--space chat alloc order:north -o json", `"first":702,`)
		},
		"AddedNodeLacksTheSetting": func(n *network) {
			n.startOldRedis()
			n.serve(withChat + " --redis-databases 0=uid+chat")
			awaitReady(n.start(plain(2, "n2", withChat+" --join 10.0.0.1")))
			n.run(ctlAt(1) + "import --redis 10.0.0.5:6379")
			n.run(port+"INCR order:north", "701")
			n.eventually("redis-cli -h 10.0.0.2 -p 7379 GET order:north | grep -x 701")
		},
		"RecoveryKeepsTheMapping": func(n *network) {
			const spaces = withChat + ",orders:name:exact"
			node := n.serve(spaces)
			n.eventually(ctlAt(1) + "redis map 2=orders --yes")
			n.run(port+"-n 2 INCRBY order:north 500", "500")
			n.run("mkdir saved;" + ctlAt(1) + "backup saved/b")
			n.wipe(node)
			awaitReady(n.start(strings.Replace(plain(1, "n1", spaces+" --backup saved/b --yes"), "seqsvr run", "seqsvr recover", 1)))
			n.run("test $(" + port + "-n 2 INCR order:north) -gt 500")
			n.run(ctlAt(1)+"redis list -o json", `{"database":2,"spaces":"orders","mapped":true}`)
		},
		"DatabasesShareASpace": func(n *network) {
			n.startOldRedis()
			n.run("redis-cli -h 10.0.0.5 -n 1 SET order:north 30")
			node, command := n.serve("--redis-databases 1=conv"), ctlAt(1)+"import --redis 10.0.0.5:6379 --db "
			n.run(command + "0")
			n.run(command+"1", "add a space, map one database to it", "import that database again")
			n.run(ctlAt(1) + "space add staging:name")
			n.run(ctlAt(1)+"redis map 1=staging --yes", "node n1 refuses database 1")
			stop(node)
			n.serve("")
			n.run(command + "1")
			n.run(port + "-n 1 INCR order:north | grep -x 31")
			n.run(port+"INCR order:north", "701")
		},
		"ScanLosesItsConnection": func(n *network) {
			n.startOldRedis()
			n.serve("")
			// Redis drops a client whose reply exceeds this limit, as a page of these keys does.
			const limit = "redis-cli -h 10.0.0.5 CONFIG SET client-output-buffer-limit "
			n.run("redis-cli -h 10.0.0.5 MSET $(seq -f 'k%0100g 5' 2000);" + limit + "'normal 40kb 0 0'")
			command := ctlAt(1) + "import --redis 10.0.0.5:6379"
			n.advice(command, "the connection was lost.*run the import again")
			n.run(limit + "'normal 0 0 0';" + command)
			n.run(port+"INCR order:north", "701")
		},
		"Fingerprints": func(n *network) {
			node, inChat := n.serve(withChat), ctlAt(1)+"--space chat "
			n.run(inChat + "alloc a b -n 50; echo a | " + inChat + "export --keys - --all > all.csv")
			n.wipe(node)
			n.serve(withChat)
			command := ctlAt(1) + "import all.csv"
			n.run(command + " --space " + n.advice(command, `called (\S+): pass that as --space`))
			n.run(inChat+"alloc b -o json", `"first":51,`)
		},
		"DatabaseIsNotServed": func(n *network) {
			n.startOldRedis()
			n.serve(withChat)
			warning := n.run(ctlAt(1) + "--space chat import --redis 10.0.0.5:6379 --db 3 --hashes")
			n.run(ctlAt(1) + n.find(warning, `seqctl (redis map \S+)`))
			n.run(port+"-n 3 INCR im:seq:lobby", "801")
		},
	})
}
