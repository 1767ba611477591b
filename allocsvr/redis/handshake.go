package redis

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/access"
)

// This file has the commands that clients send while they set up a connection.

func ping(c *client, a [][]byte) {
	if len(c.subscriptions) > 0 && c.resp == 2 {
		c.t.w.array(2)
		c.t.w.text("pong")
		c.t.w.bulk(bytes.Join(a, nil))
		return
	}
	if len(a) == 1 {
		c.t.w.bulk(a[0])
		return
	}
	c.t.w.simple("PONG")
}

func selectSpace(c *client, a [][]byte) {
	n, err := strconv.Atoi(string(a[0]))
	if err != nil {
		c.leaveDatabase(noDatabase)
		c.t.w.error(notInteger)
		return
	}
	c.leaveDatabase(n)
	if err := c.useDatabase(n); err != nil {
		c.fail(err)
		return
	}
	c.t.w.simple("OK")
}

// acknowledge replies OK to READONLY and READWRITE, because every node serves reads and writes.
func acknowledge(c *client, _ [][]byte) { c.t.w.simple("OK") }

// databaseCount returns the highest database number plus one.
func (s *Server) databaseCount() int {
	count := len(s.cfg.Spaces())
	for n := range s.databases().Mapping() {
		count = max(count, n+1)
	}
	return count
}

func auth(c *client, a [][]byte) {
	if !c.s.takesLogins() {
		if len(a) == 2 && string(a[0]) == defaultUser { // like Redis, accept any password for the default user
			c.t.w.simple("OK")
			return
		}
		c.t.w.error("ERR Client sent AUTH, but no password is set. Did you mean AUTH <username> <password>?")
		return
	}
	if !c.login(a) {
		c.t.w.error("WRONGPASS invalid username-password pair or user is disabled.")
		return
	}
	c.t.w.simple("OK")
}

func (s *Server) takesLogins() bool { return s.cfg.Password != "" || s.cfg.Guard.HasUsers() }

// defaultUser is the name that clients send when they were given only a password.
const defaultUser = "default"

// login authenticates with the arguments [password] or [user password]. The password is normally a
// user's token. The default user may instead give the node's shared password.
func (c *client) login(a [][]byte) bool {
	user, password := defaultUser, a[len(a)-1]
	if len(a) == 2 {
		user = string(a[0])
	}
	if who := c.who.WithToken(string(password)); c.s.cfg.Guard.HasUsers() && who.User() != "" && (user == defaultUser || user == who.User()) {
		c.who, c.authed = who, true
		return true
	}
	if c.s.cfg.Password == "" || user != defaultUser || subtle.ConstantTimeCompare(password, []byte(c.s.cfg.Password)) != 1 {
		return false
	}
	c.authed = true
	return true
}

// hello handles HELLO [2|3 [AUTH user password] [SETNAME name]].
func hello(c *client, a [][]byte) {
	version, name := c.resp, c.name
	if len(a) > 0 {
		v, err := strconv.Atoi(string(a[0]))
		if err != nil {
			c.t.w.error("ERR Protocol version is not an integer or out of range")
			return
		}
		if v != 2 && v != 3 {
			c.t.w.error("NOPROTO unsupported protocol version")
			return
		}
		version = v
		for a = a[1:]; len(a) > 0; {
			switch option := strings.ToUpper(string(a[0])); {
			case option == "AUTH" && len(a) >= 3:
				if c.s.takesLogins() && !c.login(a[1:3]) {
					c.t.w.error("WRONGPASS invalid username-password pair or user is disabled.")
					return
				}
				a = a[3:]
			case option == "SETNAME" && len(a) >= 2:
				name = string(a[1])
				a = a[2:]
			default:
				c.t.w.error(fmt.Sprintf("ERR Syntax error in HELLO option '%s'", printable(a[0])))
				return
			}
		}
	}
	if !c.authed || c.denied(access.Rule{Role: access.Read}).needsLogin {
		c.t.w.error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
		return
	}
	c.resp, c.name = version, name
	c.pairs(7)
	c.t.w.pair("server", "seqsvr")
	c.t.w.pair("version", redisVersion)
	c.t.w.text("proto")
	c.t.w.int(int64(c.resp))
	c.t.w.text("id")
	c.t.w.int(c.id)
	c.t.w.pair("mode", "standalone")
	c.t.w.pair("role", "master")
	c.t.w.text("modules")
	c.t.w.array(0)
}

// redisVersion is the Redis version that the server reports. Clients use it to choose their
// commands.
const redisVersion = "7.0.0"

// pairs writes the header of a map with n entries. In RESP2, a map is an array of 2n elements.
func (c *client) pairs(n int) {
	if c.resp == 3 {
		c.t.w.raw("%" + strconv.Itoa(n) + "\r\n")
		return
	}
	c.t.w.array(2 * n)
}

func clientCommand(c *client, a [][]byte) {
	switch strings.ToUpper(string(a[0])) {
	case "SETNAME":
		if len(a) == 2 {
			c.name = string(a[1])
		}
		c.t.w.simple("OK")
	case "SETINFO", "NO-EVICT", "NO-TOUCH":
		c.t.w.simple("OK")
	case "GETNAME":
		c.t.w.text(c.name)
	case "ID":
		c.t.w.int(c.id)
	case "INFO":
		c.t.w.text(fmt.Sprintf("id=%d name=%s db=%d resp=%d", c.id, printable([]byte(c.name)), c.space, c.resp))
	case "TRACKING":
		c.tracking(a[1:])
	default:
		c.t.w.error(fmt.Sprintf("ERR unknown subcommand '%s'", printable(a[0])))
	}
}

// tracking handles CLIENT TRACKING. Client-side caching is unsupported, because the server sends no
// invalidations. The OPTIN mode is still accepted, since some clients always enable it. This is
// safe: OPTIN clients cache a value only after a successful CLIENT CACHING, and that command always
// fails.
func (c *client) tracking(a [][]byte) {
	optIn := false
	for _, option := range a[min(1, len(a)):] {
		optIn = optIn || strings.EqualFold(string(option), "OPTIN")
	}
	if len(a) > 0 && (optIn || strings.EqualFold(string(a[0]), "OFF")) {
		c.t.w.simple("OK")
		return
	}
	c.t.w.error("ERR numbers are not tracked: read them when you need them")
}

// configGet handles CONFIG GET for the settings that clients and tools check at startup.
func configGet(c *client, a [][]byte) {
	if !strings.EqualFold(string(a[0]), "GET") || len(a) == 1 {
		c.t.w.error("ERR only CONFIG GET is served: change settings in the node's configuration file")
		return
	}
	var found []string
	for _, s := range [][2]string{
		{"appendonly", "yes"},
		{"databases", strconv.Itoa(c.s.databaseCount())},
		{"seqsvr-databases", c.s.databases().Mapping().String()},
		{"maxclients", strconv.Itoa(c.s.maxClients())},
		{"maxmemory", "0"},
		{"save", ""},
		{"timeout", "0"},
	} {
		for _, pattern := range a[1:] {
			if ok, _ := path.Match(strings.ToLower(string(pattern)), s[0]); ok {
				found = append(found, s[0], s[1])
				break
			}
		}
	}
	c.pairs(len(found) / 2)
	for _, s := range found {
		c.t.w.text(s)
	}
}

func role(c *client, _ [][]byte) {
	c.t.w.array(3)
	c.t.w.text("master")
	c.t.w.int(0)
	c.t.w.array(0)
}

// info handles INFO. The reply has both cluster_enabled:1, which some cluster clients require, and
// redis_mode:standalone, which other clients require before they select a database.
func info(c *client, _ [][]byte) {
	var b strings.Builder
	fmt.Fprintf(&b, "# Server\r\nredis_version:%s\r\nredis_mode:standalone\r\nseqsvr_version:%s\r\n", redisVersion, c.s.cfg.Version)
	b.WriteString("\r\n# Persistence\r\nloading:0\r\n\r\n# Replication\r\nrole:master\r\nconnected_slaves:0\r\n")
	b.WriteString("\r\n# Cluster\r\ncluster_enabled:1\r\n\r\n# Spaces\r\n")
	spaces, node := c.s.cfg.Spaces(), c.s.databases()
	for _, i := range node.Mapping().Numbers(spaces) {
		if db, err := node.Select(i, spaces); err == nil {
			s := cmp.Or(db.UIDs, db.Names)
			fmt.Fprintf(&b, "db%d:name=%s,kind=%s\r\n", i, s.Name, s.Kind)
		}
	}
	c.t.w.text(b.String())
}

// slots is the number of hash slots in a Redis cluster.
const slots = 16384

// member is a node as Redis cluster clients see it. Any node can serve any key. The hash slots are
// still divided among the nodes, so that clients spread their load and can fail over.
type member struct {
	id, host   string
	port       int64
	from, last int64 // first and last hash slot, inclusive
	myself     bool
	// rank is the node's position in Config.Nodes.
	rank int
}

func (s *Server) members() []member {
	var nodes []Node
	if s.cfg.Nodes != nil {
		nodes = s.cfg.Nodes()
	}
	if len(nodes) == 0 {
		nodes = []Node{{ID: s.cfg.Node, Addr: s.Addr().String()}}
	}
	// A node that has just restarted may be listed twice. Its last entry is the current one.
	ranks := make(map[string]int, len(nodes))
	for rank, n := range nodes {
		ranks[n.ID] = rank
	}
	members := make([]member, len(ranks))
	for i, id := range slices.Sorted(maps.Keys(ranks)) {
		n := nodes[ranks[id]]
		host, port, _ := net.SplitHostPort(n.Addr)
		number, _ := strconv.ParseInt(port, 10, 32)
		sum := sha1.Sum([]byte(n.ID)) // Redis node IDs are 40 hexadecimal digits
		members[i] = member{
			id: hex.EncodeToString(sum[:]), host: host, port: number, myself: n.ID == s.cfg.Node, rank: ranks[id],
			from: int64(i * slots / len(members)), last: int64((i+1)*slots/len(members) - 1),
		}
	}
	return members
}

func clusterCommand(c *client, a [][]byte) {
	w := &c.t.w
	switch members := c.s.members(); strings.ToUpper(string(a[0])) {
	case "SLOTS":
		w.array(len(members))
		for _, m := range members {
			w.array(3)
			w.int(m.from)
			w.int(m.last)
			w.array(3)
			w.text(m.host)
			w.int(m.port)
			w.text(m.id)
		}
	case "SHARDS":
		w.array(len(members))
		for _, m := range members {
			c.pairs(2)
			w.text("slots")
			w.array(2)
			w.int(m.from)
			w.int(m.last)
			w.text("nodes")
			w.array(1)
			c.pairs(7)
			w.pair("id", m.id)
			w.text("port")
			w.int(m.port)
			w.pair("ip", m.host)
			w.pair("endpoint", m.host)
			w.pair("role", "master")
			w.text("replication-offset")
			w.int(0)
			w.pair("health", "online")
		}
	case "NODES":
		var b strings.Builder
		for i, m := range members {
			flags := "master"
			if m.myself {
				flags = "myself,master"
			}
			fmt.Fprintf(&b, "%s %s:%d@%d %s - 0 0 %d connected %d-%d\n", m.id, m.host, m.port, m.port, flags, i+1, m.from, m.last)
		}
		w.text(b.String())
	case "INFO":
		state := "ok"
		if !c.s.ready() {
			state = "fail"
		}
		w.text(fmt.Sprintf("cluster_enabled:1\r\ncluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\ncluster_known_nodes:%d\r\ncluster_size:%d\r\n",
			state, slots, slots, len(members), len(members)))
	case "MYID":
		for _, m := range members {
			if m.myself {
				w.text(m.id)
				return
			}
		}
		w.text("")
	default:
		w.error(fmt.Sprintf("ERR unknown subcommand '%s'", printable(a[0])))
	}
}
