package config

import (
	"cmp"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
)

func (c *Combined) declareAddresses(fs *pflag.FlagSet) {
	a, s := &c.Alloc, &c.Store
	fs.StringVar(&c.advertiseHost, "advertise-host", "", "name or IP address by which others reach this node (default: its host in peers, the host it listens on, or 127.0.0.1)")
	fs.StringVar(&c.listenHost, "listen-host", "", "host to listen on where only a port is given (default: the host in listen; otherwise all interfaces, unless advertise_host is loopback)")
	fs.StringVar(&a.RPCListen, "listen", strconv.Itoa(nodeaddr.ClientPort), "[HOST:]PORT for the SDK, gRPC clients and seqctl")
	fs.StringVar(&a.RedisListen, "redis", strconv.Itoa(nodeaddr.RedisPort), "[HOST:]PORT for Redis clients; empty for none")
	fs.StringVar(&c.redisAdvertise, "redis-advertise", "", "HOST:PORT that Redis Cluster and Sentinel clients are told to use, behind a port mapping (default: advertise_host and the Redis port)")
	fs.StringVar(&a.HTTPListen, "http", strconv.Itoa(nodeaddr.HTTPPort), "[HOST:]PORT for the HTTP API, console, metrics and health checks; empty for none")
	fs.StringVar(&s.RPCListen, "store-listen", "", "[HOST:]PORT of the store, for other nodes (default: the client port + 10)")
	fs.StringVar(&s.RaftListen, "raft-listen", "", "[HOST:]PORT for Raft (default: the client port + 20)")
	fs.StringVar(&a.AdminListen, "admin-listen", "", "[HOST:]PORT for administration and other nodes (default: the client port + 30)")

	// Serve admin RPCs on the client port by default, so that seqctl needs only that port.
	c.Alloc.adminOnRPC = "true"
	fs.Lookup("admin-on-rpc").DefValue = "true"
}

func (c *Combined) resolveAddresses(k *Keys) (problems []error) {
	a, s := &c.Alloc, &c.Store
	if problems = c.resolveMembers(k); problems != nil {
		return problems
	}
	host, clientPort, err := address(withHost("", a.RPCListen))
	if err != nil {
		return []error{c.listeners()[0].malformed(k)}
	}
	if problems = c.resolveHosts(k, host); problems != nil {
		return problems
	}
	for _, l := range c.listeners() {
		switch {
		case *l.listen != "":
		case l.offset == 0:
			continue
		case clientPort == 0:
			*l.listen = "0"
		case clientPort+l.offset > math.MaxUint16:
			return []error{k.Problem("listen", "port %d is too high for %s", clientPort, l.describe(k))}
		default:
			*l.listen = strconv.Itoa(clientPort + l.offset)
		}
		addr := withHost(c.listenHost, *l.listen)
		host, port, err := address(addr)
		if err != nil {
			problems = append(problems, l.malformed(k))
			continue
		}
		if port == 0 { // Choose it now, because the two servers need each other's addresses to start.
			if port, err = nodeaddr.ReservePort(addr); err != nil {
				problems = append(problems, k.Problem(l.flag, "%v", err))
			}
		}
		*l.listen, *l.advertise = net.JoinHostPort(host, strconv.Itoa(port)), net.JoinHostPort(c.advertiseHost, strconv.Itoa(port))
	}
	a.RedisAdvertise = cmp.Or(c.redisAdvertise, a.RedisAdvertise)
	if s.Bootstrap = len(c.Join) == 0; s.Bootstrap && len(c.peers) == 0 {
		s.Peers = []string{a.Node + "=" + s.RaftAdvertise + "/" + s.RPCAdvertise}
	}
	if !slices.Contains(a.Stores, s.RPCAdvertise) {
		a.Stores = append(a.Stores, s.RPCAdvertise)
	}
	return problems
}

type listener struct {
	flag              string
	listen, advertise *string
	// If offset is nonzero, the listener's default port is the client port plus offset.
	offset int
}

func (l listener) malformed(k *Keys) error {
	hint := ""
	if l.flag == "redis" || l.flag == "http" {
		hint = `, or "" to disable it`
	}
	return k.Problem(l.flag, "%q: want PORT or HOST:PORT with a port up to 65535%s", *l.listen, hint)
}

func (c *Combined) listeners() []listener {
	a, s := &c.Alloc, &c.Store
	return []listener{
		{"listen", &a.RPCListen, &a.RPCAdvertise, 0},
		{"redis", &a.RedisListen, &a.RedisAdvertise, 0},
		{"http", &a.HTTPListen, &a.HTTPAdvertise, 0},
		{"store-listen", &s.RPCListen, &s.RPCAdvertise, nodeaddr.StoreOffset},
		{"raft-listen", &s.RaftListen, &s.RaftAdvertise, nodeaddr.RaftOffset},
		{"admin-listen", &a.AdminListen, &a.AdminAdvertise, nodeaddr.AdminOffset},
	}
}

func withHost(host, addr string) string {
	if _, err := strconv.Atoi(addr); err == nil {
		return net.JoinHostPort(host, addr)
	}
	return addr
}

func (c *Combined) resolveHosts(k *Keys, clientHost string) []error {
	if !wildcard(clientHost) {
		c.listenHost = cmp.Or(c.listenHost, clientHost)
	}
	if !wildcard(c.listenHost) {
		c.advertiseHost = cmp.Or(c.advertiseHost, c.listenHost)
	}
	c.advertiseHost = cmp.Or(c.advertiseHost, "127.0.0.1")
	if err := nodeaddr.CheckHost(c.advertiseHost); err != nil {
		return []error{k.Problem("advertise-host", "%v", err)}
	}
	if !Loopback(c.advertiseHost) {
		return nil
	}
	c.listenHost = cmp.Or(c.listenHost, c.advertiseHost)
	for _, store := range c.Alloc.Stores {
		if host, _, _ := address(store); !Loopback(host) {
			return []error{k.Problem("advertise-host", "%s cannot reach this node at %s: set this machine's name or address", host, c.advertiseHost)}
		}
	}
	return nil
}

// resolveMembers derives the stores' addresses from the "peers" and "join" settings.
func (c *Combined) resolveMembers(k *Keys) (problems []error) {
	if len(c.peers) > 0 && len(c.Join) > 0 {
		return []error{k.Problem("join", "cannot be combined with peers: peers bootstraps a new cluster, join enters an existing one")}
	}
	for _, text := range c.Join {
		addr, err := nodeaddr.Parse(text)
		if err != nil {
			problems = append(problems, k.Problem("join", "%v", err))
		} else if !slices.Contains(c.Alloc.Stores, addr.Store()) {
			c.Alloc.Stores = append(c.Alloc.Stores, addr.Store())
		}
	}
	listed := len(c.peers) == 0
	var names []string
	for _, text := range c.peers {
		p, err := parseCombinedPeer(text)
		if err != nil {
			problems = append(problems, k.Problem("peers", "%v", err))
			continue
		}
		if slices.Contains(names, p.ID) {
			return []error{k.Problem("peers", "%q is listed twice", p.ID)}
		}
		if i := slices.Index(c.Alloc.Stores, p.RPCAddr); i >= 0 {
			return []error{k.Problem("peers", "%q has the same address as %s", text, names[i])}
		}
		names = append(names, p.ID)
		c.Store.Peers = append(c.Store.Peers, p.ID+"="+p.RaftAddr+"/"+p.RPCAddr)
		c.Alloc.Stores = append(c.Alloc.Stores, p.RPCAddr)
		if p.ID == c.Alloc.Node {
			host, _, _ := address(p.RPCAddr)
			listed, c.advertiseHost = true, cmp.Or(c.advertiseHost, host)
		}
	}
	if !listed && problems == nil {
		return []error{k.Problem("node", "%q is not among the peers (%s): use one of those names or, to add a node to a running cluster, replace peers with join", c.Alloc.Node, strings.Join(names, ", "))}
	}
	return problems
}

func parseCombinedPeer(text string) (Peer, error) {
	if strings.Contains(text, "/") {
		return parsePeer(text)
	}
	name, addr, err := nodeaddr.ParseNamed(text)
	return Peer{ID: name, RaftAddr: addr.Raft(), RPCAddr: addr.Store()}, err
}

func (c *Combined) checkOwnPeer(k *Keys) error {
	own := c.Store.RaftAdvertise + "/" + c.Store.RPCAdvertise
	var mismatch error
	for i, text := range c.peers {
		switch name, listed, _ := strings.Cut(c.Store.Peers[i], "="); {
		case name != c.Alloc.Node && listed == own:
			return k.Problem("node", "%q, but advertise_host and listen are those of the peer %q: correct node, or use the configuration of %[1]s", c.Alloc.Node, text)
		case name == c.Alloc.Node && listed != own:
			mismatch = k.Problem("peers", "%q does not match this node: advertise_host and listen give %s, with Raft and the store at %s", text, c.Alloc.RPCAdvertise, own)
		}
	}
	return mismatch
}

func (c *Combined) checkExposure(k *Keys) error {
	if s := &c.Alloc.Security; s.secure() || s.Insecure {
		return nil
	}
	for _, l := range c.listeners() {
		if host, _, err := address(*l.listen); err == nil && !Loopback(host) {
			return k.Problem(l.flag, "%q is open to other machines without TLS: create a configuration with certificates "+
				"using seqsvr init, or set insecure to give full access to any client that connects", *l.listen)
		}
	}
	return nil
}
