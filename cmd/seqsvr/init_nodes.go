package main

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/node/config"
)

const (
	maxInitStores = 9
	// storeHTTPPort is the default port of a separate store's metrics.
	storeHTTPPort = 7190
)

// nodeKind is a binary that seqsvr init configures.
type nodeKind struct {
	flag, binary, start string
	hasStore, hasAlloc  bool
}

var (
	combinedNode = nodeKind{flag: "nodes", binary: "seqsvr", start: "seqsvr run", hasStore: true, hasAlloc: true}
	storeNode    = nodeKind{flag: "stores", binary: "storesvr", start: "storesvr", hasStore: true}
	allocNode    = nodeKind{flag: "allocs", binary: "allocsvr", start: "allocsvr", hasAlloc: true}
	poolNode     = nodeKind{flag: "pool", binary: "allocsvr", start: "allocsvr", hasAlloc: true}
	nodeKinds    = []nodeKind{combinedNode, storeNode, allocNode, poolNode}
)

func (k nodeKind) configFile() string { return k.binary + ".yaml" }

// plannedNode is a node that gets a folder. A separate store or AllocSvr uses its tier's ports of a combined
// node at Addr, so that the two can share that address. A pool counts as one node, at its common name.
type plannedNode struct {
	nodeKind
	Name string
	Addr nodeaddr.Addr
}

// shifted moves a default port by as much as the client port is moved, so that nodes can share a host.
func (n plannedNode) shifted(port int) int { return n.Addr.Port - nodeaddr.ClientPort + port }

func (n plannedNode) StorePort() int { return n.Addr.Port + nodeaddr.StoreOffset }
func (n plannedNode) RaftPort() int  { return n.Addr.Port + nodeaddr.RaftOffset }
func (n plannedNode) AdminPort() int { return n.Addr.Port + nodeaddr.AdminOffset }
func (n plannedNode) RedisPort() int { return n.shifted(nodeaddr.RedisPort) }

func (n plannedNode) HTTPPort() int {
	if n.hasAlloc {
		return n.shifted(nodeaddr.HTTPPort)
	}
	return n.shifted(storeHTTPPort)
}

// Advertise returns the address at which others reach a port of the node.
func (n plannedNode) Advertise(port int) string {
	return net.JoinHostPort(n.Addr.Host, strconv.Itoa(port))
}

// Listen returns the address to bind. As with seqsvr run, that is every interface unless the host is loopback.
func (n plannedNode) Listen(port int) string {
	if config.Loopback(n.Addr.Host) {
		return n.Advertise(port)
	}
	return ":" + strconv.Itoa(port)
}

func (n plannedNode) ports() []int {
	ports := []int{n.HTTPPort()}
	if n.hasStore {
		ports = append(ports, n.StorePort(), n.RaftPort())
	}
	if n.hasAlloc {
		ports = append(ports, n.Addr.Port, n.AdminPort(), n.RedisPort())
	}
	slices.Sort(ports)
	return ports
}

// stores returns the nodes that have a store.
func (p *initPlan) stores() []plannedNode {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n plannedNode) bool { return !n.hasStore })
}

// allocs returns the nodes that have an AllocSvr.
func (p *initPlan) allocs() []plannedNode {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n plannedNode) bool { return !n.hasAlloc })
}

func clientAddrs(nodes []plannedNode) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.Addr.String())
	}
	return addrs
}

// seeds returns the addresses from which seqctl finds the nodes. They include the separate stores, which outlive
// the AllocSvrs.
func (p *initPlan) seeds() []string {
	separate := slices.DeleteFunc(p.stores(), func(n plannedNode) bool { return n.hasAlloc })
	return slices.Concat(clientAddrs(p.allocs()), storeAddrs(separate))
}

func storeAddrs(nodes []plannedNode) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.Addr.Store())
	}
	return addrs
}

// joinedStores returns the store addresses of the nodes in --join.
func (p *initPlan) joinedStores() (addrs []string) {
	for _, text := range p.join {
		addr, _ := nodeaddr.Parse(text) // checkJoin has validated it
		addrs = append(addrs, addr.Store())
	}
	return addrs
}

func (p *initPlan) parseNodes(textsOf map[nodeKind][]string) error {
	for _, kind := range nodeKinds {
		for _, text := range textsOf[kind] {
			if err := p.addNode(kind, text); err != nil {
				return cli.Usagef("--%s: %w", kind.flag, err)
			}
		}
	}
	switch stores := p.stores(); {
	case len(p.nodes) == 0:
		return cli.Usagef("--nodes: want 1 to %d nodes, as in n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3; for separate tiers, pass --stores with --pool or --allocs", maxInitStores)
	case len(stores) > maxInitStores:
		return cli.Usagef("--%s: want 1 to %d nodes", stores[0].flag, maxInitStores)
	case len(p.join) == 0 && (len(stores) == 0 || len(p.allocs()) == 0):
		return cli.Usagef("a new Set needs both --stores and --pool or --allocs: to add nodes to a running Set, pass --join")
	}
	return nil
}

// poolText returns the flag --pool in the form NAME=HOST of the other nodes, where NAME is that of its folder.
func (p *initPlan) poolText(pool string) []string {
	switch {
	case pool == "":
		return nil
	case p.set == "" || p.set == firstSet:
		return []string{"pool=" + pool}
	}
	return []string{p.set + "-pool=" + pool}
}

// checkPool completes and validates the domain of the pool's members.
func (p *initPlan) checkPool() error {
	i := slices.IndexFunc(p.nodes, func(n plannedNode) bool { return n.nodeKind == poolNode })
	if i < 0 {
		if p.poolDomain != "" {
			return cli.Usagef("--pool-domain needs --pool")
		}
		return nil
	}
	p.poolDomain = strings.TrimSuffix(cmp.Or(p.poolDomain, p.nodes[i].Addr.Host), ".")
	// Many TLS libraries refuse a wildcard directly below a top-level domain.
	if nodeaddr.CheckHost("member."+p.poolDomain) != nil || !strings.Contains(p.poolDomain, ".") {
		return cli.Usagef("--pool-domain: %q is not a DNS domain with a dot: name the domain in which the members' host names resolve, such as ec2.internal", p.poolDomain)
	}
	return nil
}

// where says on which machines a node's folder is used.
func (n plannedNode) where() string {
	if n.nodeKind == poolNode {
		return "every machine of the pool"
	}
	return n.Addr.Host
}

func (p *initPlan) addNode(kind nodeKind, text string) error {
	name, addr, err := nodeaddr.ParseNamed(text)
	n, folder := plannedNode{kind, name, addr}, strings.ToLower(name) // folder names may be case-insensitive
	switch {
	case err != nil:
		return err
	case folder == adminDir || folder == caDir || folder == backupDir:
		return fmt.Errorf("the name %q is reserved: choose another", name)
	case slices.ContainsFunc(p.nodes, func(other plannedNode) bool { return strings.EqualFold(other.Name, name) }):
		return fmt.Errorf("%q is listed twice", name)
	case slices.Max(n.ports()) > math.MaxUint16:
		return fmt.Errorf("%q: its highest port would be %d: choose a lower port", text, slices.Max(n.ports()))
	}
	for _, other := range p.nodes {
		for _, port := range n.ports() {
			if strings.EqualFold(other.Addr.Host, addr.Host) && slices.Contains(other.ports(), port) {
				return fmt.Errorf("%s and %s would both listen on %s: give them different hosts or ports", other.Name, name, n.Advertise(port))
			}
		}
	}
	p.nodes = append(p.nodes, n)
	return nil
}
