package deploytest_test

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestAdviceOfImportAndCutover(t *testing.T) {
	testenv.NeedPrograms(t, "redis-server", "redis-cli", "openssl")
	const (
		withChat = "--spaces uid:uid,conv:name,chat:name:exact"
		mapping  = `set redis_databases to (\S+)`
		port     = "redis-cli -h 10.0.0.1 -p 7379 "
	)
	remap := func(n *network, node *process, warning string) {
		stop(node)
		n.serve(withChat + " --redis-databases " + n.find(warning, mapping))
	}
	eachIsolated(t, map[string]func(*network){
		"CutoverPassesOverChat": func(n *network) {
			n.startOldRedis()
			node, cutover := n.serve(withChat), ctlAt(1)+"cutover "
			start := cutover + "start --redis 10.0.0.5:6379 --pattern 'order:*' --yes"
			forChat := n.advice(start+" --db 0", `could mean space conv or chat.* and (\S+) counts in chat`)
			stop(node)
			n.serve(withChat + " --redis-databases " + forChat)
			n.run(start + " 2> warnings; ! grep chat warnings")
			n.run(cutover + "here --yes;" + cutover + "end --yes")
			n.run(port+"INCR order:north", "701")
			n.run(ctlAt(1)+"--space chat alloc order:north -o json", `"first":702,`)
		},
		"ImportPassesOverChat": func(n *network) {
			n.startOldRedis()
			node, command := n.serve(withChat), ctlAt(1)+"import --redis 10.0.0.5:6379"
			remap(n, node, n.advice(command, ".*and import again"))
			n.run(command)
			n.run(port+"INCR order:north", "701")
			n.run(ctlAt(1)+"--space chat alloc order:north -o json", `"first":702,`)
		},
		"PortsDiffer": func(n *network) {
			n.startOldRedis()
			n.serve(withChat + " --redis-databases 0=uid+chat")
			joins, command := withChat+" --join 10.0.0.1", ctlAt(1)+"import --redis 10.0.0.5:6379"
			odd := n.start(plain(2, "n2", joins))
			awaitReady(odd)
			n.eventually(command + " --dry-run 2>&1 | grep 'give all nodes the same redis_databases'")
			n.eventually("! " + ctlAt(1) + "status --check > problems && grep 'differ in redis_databases' problems")
			n.run("redis-cli -h 10.0.0.2 -p 7379 INCR order:north || true", "could mean space conv or chat")
			stop(odd)
			awaitReady(n.start(plain(2, "n2", joins+" --redis-databases 0=uid+chat")))
			n.eventually(command)
			n.eventually(ctlAt(1) + "status > problems && ! grep redis_databases problems")
			n.run(port+"INCR order:north", "701")
		},
		"PortIsUnreachable": func(n *network) {
			n.startOldRedis()
			n.serve(withChat + " --redis-advertise 10.0.0.1:1 --redis-databases 0=uid+chat")
			command := ctlAt(1) + "import --redis 10.0.0.5:6379 "
			n.run(command + n.advice(command, `pass the setting with (\S+)`) + " 0=uid+chat")
			n.run(port+"INCR order:north", "701")
		},
		"DatabasesShareASpace": func(n *network) {
			n.startOldRedis()
			n.run("redis-cli -h 10.0.0.5 -n 1 SET order:north 30")
			node, command := n.serve("--redis-databases 1=conv"), ctlAt(1)+"import --redis 10.0.0.5:6379 --db "
			n.run(command + "0")
			n.run(command+"1", "add a space, map one database to it", "import that database again")
			n.run(ctlAt(1) + "space add staging:name")
			stop(node)
			n.serve("--redis-databases 1=staging")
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
			node := n.serve(withChat)
			remap(n, node, n.run(ctlAt(1)+"--space chat import --redis 10.0.0.5:6379 --db 3 --hashes"))
			n.run(port+"-n 3 INCR im:seq:lobby", "801")
		},
	})
}
