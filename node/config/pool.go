package config

import (
	"cmp"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
)

// PoolFiles is the name of a pool's certificate and key in tls_dir, without the extension.
const PoolFiles = "pool"

// poolNameMax keeps a member's name, and that of its arena file, within 255 bytes.
const poolNameMax = 100

// pool holds the settings with which any number of AllocSvrs start from one file.
type pool struct{ name, domain, host string }

func (p *pool) declare(fs *pflag.FlagSet) {
	fs.StringVar(&p.name, "pool", "", "common name of this node's pool: a DNS name that leads to its members; empty for a named node")
	fs.StringVar(&p.domain, "pool-domain", "", "DNS domain in which each member of the pool has a name; a member advertises POOL_HOST.POOL_DOMAIN")
	fs.StringVar(&p.host, "pool-host", "", "this member's name in pool_domain; an IP address is written there with dashes, as in 10-0-0-5 (default: node)")
}

// joinPool gives a member of a pool its name, and the advertised addresses that are not set.
func (c *AllocSvr) joinPool(k *Keys) error {
	p := &c.pool
	if p.name == "" {
		if p.domain+p.host != "" {
			return k.Problem("pool", "must be given with pool_domain or pool_host")
		}
		return k.wrap("node", name(c.Node))
	}
	if err := nodeaddr.CheckHost(p.name); err != nil {
		return k.wrap("pool", err)
	}
	if len(p.name) > poolNameMax {
		return k.Problem("pool", "%d bytes: at most %d are allowed", len(p.name), poolNameMax)
	}
	member := strings.TrimSuffix(c.Node, terms.MemberName("", p.name)) // --check-config prints the whole name.
	if member == "" {
		machine, err := os.Hostname()
		if err != nil {
			return k.Problem("node", "must be given, because the machine's name is unknown: %v", err)
		}
		member, _, _ = strings.Cut(strings.ToLower(machine), ".")
	}
	if err := name(member); err != nil {
		return k.wrap("node", err)
	}
	c.Node = terms.MemberName(member, p.name)

	host := cmp.Or(p.host, member)
	if p.domain != "" {
		if _, err := netip.ParseAddr(host); err == nil {
			host = strings.NewReplacer(".", "-", ":", "-").Replace(host)
		}
		host += "." + p.domain
	}
	if err := nodeaddr.CheckHost(host); err != nil {
		return k.wrap("pool-host", err)
	}
	for _, e := range c.endpoints() {
		if _, port, err := net.SplitHostPort(*e.listen); err == nil && *e.advertise == "" {
			*e.advertise = net.JoinHostPort(host, port)
		}
	}
	return nil
}
