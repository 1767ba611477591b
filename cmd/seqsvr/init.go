package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

type initPlan struct {
	out, data, cluster string
	backupURL          string
	poolDomain         string
	// clusterID is empty if an earlier release, which saved none, wrote the cluster's first folders.
	clusterID string
	// set is the name of a Set being added to an existing cluster, and directory holds the
	// addresses of that cluster's first Set. Both are empty otherwise.
	set         string
	directory   []nodeaddr.Addr
	join, hosts []string
	// spaces is the nodes' spaces setting, or nil for its default.
	spaces []string
	days   int
	nodes  []plannedNode
}

func initCommand() *cobra.Command {
	var p initPlan
	var nodes, stores, allocs []string
	var pool string
	var chat bool
	cmd := &cobra.Command{
		Use:   "init {--nodes NAME=HOST,… | --stores NAME=HOST,… {--pool HOST | --allocs NAME=HOST,…}} --out DIR",
		Short: "Write the configuration and certificates for a cluster",
		Long: `Write the configuration and certificates for a cluster, and print how to start it.

DIR gets a folder per node, admin/ with credentials for seqctl and a Prometheus
job, and ca/ with the certificate authority. The cluster requires TLS and a login
from its first start.
Existing folders are never overwritten.

--nodes are for seqsvr run, which has both tiers. --stores and --allocs are for
storesvr and allocsvr. Each takes its tier's ports of a node at HOST[:CLIENT_PORT],
so a store at HOST, which means HOST:7100, listens on 7110, 7120 and 7190.

--pool writes one folder, pool/ or SET-pool/, from which any number of AllocSvrs start.
HOST is the pool's common name, which must lead to its members through DNS or a load
balancer. Each member must also be reachable at its host name in --pool-domain.`,
		Example: `  seqsvr init --chat --nodes n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --out cluster
  seqsvr init --nodes n1=10.0.0.1 --hosts seq.example.com --out cluster
  seqsvr init --nodes n1=10.0.0.1 --spaces uid:uid,orders:name:exact --out cluster
  seqsvr init --nodes n2=10.0.0.2,n3=10.0.0.3 --join 10.0.0.1 --out cluster   # add nodes later
  seqsvr init --set s2 --nodes m1=10.0.1.1,m2=10.0.1.2,m3=10.0.1.3 --out cluster   # add a Set
  seqsvr init --stores st1=10.0.0.1,st2=10.0.0.2,st3=10.0.0.3 --pool seq.example.com --out cluster
  seqsvr init --pool seq.example.com --pool-domain ec2.internal --join 10.0.0.1,10.0.0.2,10.0.0.3 --out cluster
  seqsvr init --allocs a3=10.0.0.6 --join 10.0.0.1,10.0.0.2,10.0.0.3 --out cluster`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := p.parseNodes(map[nodeKind][]string{combinedNode: nodes, storeNode: stores, allocNode: allocs, poolNode: p.poolText(pool)}); err != nil {
				return err
			}
			if chat {
				p.spaces = terms.SpaceTexts(terms.DevelopmentSpaceTexts())
			}
			if err := p.inherit(cmd.Flags()); err != nil {
				return err
			}
			if err := p.check(); err != nil {
				return err
			}
			if err := p.write(); err != nil {
				return err
			}
			if n := len(p.stores()); len(p.join) == 0 && n%2 == 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: %d nodes tolerate no more failures than %d: use an odd number\n", n, n-1)
			}
			p.printNextSteps(cmd.OutOrStdout())
			return nil
		},
	}
	fs := cmd.Flags()
	fs.StringSliceVar(&nodes, "nodes", nil, "the machines, each NAME=HOST[:CLIENT_PORT]; three or five for fault tolerance")
	fs.StringSliceVar(&stores, "stores", nil, "separate StoreSvrs, each NAME=HOST[:CLIENT_PORT]; three or five for fault tolerance")
	fs.StringSliceVar(&allocs, "allocs", nil, "separate AllocSvrs, each NAME=HOST[:CLIENT_PORT]; two or more for fault tolerance")
	fs.StringVar(&pool, "pool", "", "common name of a pool of interchangeable AllocSvrs, as HOST[:CLIENT_PORT]")
	fs.StringVar(&p.poolDomain, "pool-domain", "", "DNS domain in which the host names of the pool's machines resolve (default: the pool's common name)")
	fs.StringVar(&p.out, "out", "", "directory to write to")
	fs.StringVar(&p.data, "data", "/var/lib/seqsvr", "directory on each machine for data and backups; a relative one is inside the node's folder, but is written as an absolute path for --stores and --allocs")
	fs.StringVar(&p.backupURL, "backup-url", "", "s3://BUCKET/FOLDER to which the nodes upload their backups; added nodes and Sets inherit it")
	fs.StringVar(&p.cluster, "cluster", config.DefaultCluster, "name of the cluster")
	fs.StringSliceVar(&p.hosts, "hosts", nil, "more names or IP addresses for all node certificates, such as a load balancer's")
	fs.StringSliceVar(&p.join, "join", nil, "add the nodes to the Set whose stores run on these hosts, written as in --nodes or --stores, using the certificate authority in --out, and by default the first run's --data and --hosts")
	fs.StringSliceVar(&p.spaces, "spaces", nil, terms.SpacesHelp+" (default "+strings.Join(terms.SpaceTexts(terms.DefaultSpaceTexts()), ",")+")")
	fs.BoolVar(&chat, "chat", false, "add the exact space chat, for conversations, to the default spaces; uid is for inboxes")
	fs.IntVar(&p.days, "days", 365, "validity of the node and admin certificates")
	fs.StringVar(&p.set, "set", "", "name of a further Set of the cluster in --out: the nodes form it or, with --join, join it")
	cmd.MarkFlagsMutuallyExclusive("nodes", "stores")
	cmd.MarkFlagsMutuallyExclusive("join", "cluster")
	cmd.MarkFlagsMutuallyExclusive("set", "cluster")
	return cmd
}

// sharedOptions are saved next to the certificate authority, as the defaults for nodes that join
// later.
type sharedOptions struct {
	Data      string   `json:"data"`
	Hosts     []string `json:"hosts"`
	Spaces    []string `json:"spaces,omitempty"`
	BackupURL string   `json:"backup_url,omitempty"`
	ClusterID string   `json:"cluster_id,omitempty"`
}

func (p *initPlan) newCluster() bool { return len(p.join) == 0 && p.set == "" }

func (p *initPlan) inherit(fs *pflag.FlagSet) error {
	switch chat, _ := fs.GetBool("chat"); {
	case chat && fs.Changed("spaces"):
		return cli.Usagef("--chat cannot be combined with --spaces: add chat:name:exact to that list")
	case chat && !p.newCluster():
		return cli.Usagef("--chat applies only to a new cluster: for a running one, run seqctl space add chat:name --exact")
	case fs.Changed("spaces") && !p.newCluster():
		return cli.Usagef("--spaces applies only to a new cluster: add a space to a running one with seqctl space add")
	}
	if p.newCluster() {
		p.clusterID = uuid.New().String()
		return nil
	}
	path := filepath.Join(p.out, caDir, optionsFile)
	text, err := files.ReadSettings(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var first sharedOptions
	if err := cmp.Or(err, json.Unmarshal(text, &first)); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	p.spaces, p.clusterID = first.Spaces, first.ClusterID
	if !fs.Changed("data") {
		p.data = first.Data
	}
	if !fs.Changed("backup-url") {
		p.backupURL = first.BackupURL
	}
	if !fs.Changed("hosts") {
		p.hosts = first.Hosts
	}
	return nil
}

func (p *initPlan) check() error {
	switch {
	case p.out == "":
		return cli.Usagef("--out is missing: name the directory to write to")
	case p.data == "":
		return cli.Usagef("--data is empty: name a directory")
	case p.days < 1 || p.days > caDays:
		return cli.Usagef("--days %d: want 1 to %d", p.days, caDays)
	}
	if err := nodeaddr.CheckName(p.cluster); err != nil {
		return cli.Usagef("--cluster: %w", err)
	}
	if _, err := bucket.Parse(p.backupURL); err != nil && p.backupURL != "" {
		return cli.Usagef("--backup-url: %w", err)
	}
	if p.spaces != nil {
		if _, err := terms.ParseSpaces(p.spaces); err != nil {
			return cli.Usagef("--spaces: %w", err)
		}
	}
	if err := p.checkPool(); err != nil {
		return err
	}
	if err := p.checkJoin(); err != nil {
		return err
	}
	if err := p.findDirectory(); err != nil {
		return err
	}
	for i, host := range p.hosts {
		p.hosts[i] = strings.TrimSpace(host)
		if err := nodeaddr.CheckHost(strings.TrimPrefix(p.hosts[i], "*.")); err != nil {
			return cli.Usagef("--hosts: %w", err)
		}
	}
	return p.checkReachable()
}

// checkReachable rejects a cluster in which only some nodes have loopback addresses.
func (p *initPlan) checkReachable() error {
	byLoopback := map[bool]string{}
	for _, text := range p.join {
		addr, _ := nodeaddr.Parse(text) // checkJoin has validated it
		byLoopback[config.Loopback(addr.Host)] = addr.Host
	}
	for _, addr := range p.directory {
		byLoopback[config.Loopback(addr.Host)] = addr.Host
	}
	for _, n := range p.nodes {
		if n.nodeKind != poolNode { // Its members always have names, also in a trial on one machine.
			byLoopback[config.Loopback(n.Addr.Host)] = n.Addr.Host
		}
	}
	if len(byLoopback) > 1 {
		return cli.Usagef("%s cannot reach a node at %s: use each machine's name or address", byLoopback[false], byLoopback[true])
	}
	return nil
}

func (p *initPlan) printNextSteps(w io.Writer) {
	path := func(names ...string) string { return shell.Quote(filepath.Join(p.out, filepath.Join(names...))) }
	fmt.Fprintf(w, "Copy each node's folder to its machine, and start it there:\n\n")
	for _, n := range p.nodes {
		file := path(n.Name, n.configFile())
		if p.newCluster() && n.hasStore {
			fmt.Fprintf(w, "  %s create --config %s   # on %s\n", n.binary, file, n.Addr.Host)
		}
		fmt.Fprintf(w, "  %s --config %s   # on %s\n", n.start, file, n.where())
	}
	if p.poolDomain != "" {
		fmt.Fprintf(w, "\nClients and nodes must reach each member of the pool at HOSTNAME.%s.\n", p.poolDomain)
	}
	combined := !slices.ContainsFunc(p.nodes, func(n plannedNode) bool { return n.nodeKind != combinedNode })
	fmt.Fprintf(w, "\nWith the deb or rpm package, run this there instead:\n\n")
	fmt.Fprintf(w, "  sudo install -g seqsvr -m 640 FOLDER/* /etc/seqsvr/\n")
	for _, kind := range nodeKinds {
		if !slices.ContainsFunc(p.nodes, func(n plannedNode) bool { return n.nodeKind == kind }) {
			continue
		}
		where := ""
		if !combined {
			where = "   # for --" + kind.flag
		}
		if p.newCluster() && kind.hasStore {
			fmt.Fprintf(w, "  sudo %s create --config /etc/seqsvr/%s%s\n", kind.binary, kind.configFile(), where)
		}
		fmt.Fprintf(w, "  sudo systemctl enable --now --no-block %s%s\n", kind.binary, where)
	}
	fmt.Fprintf(w, "\nThen check the cluster:\n\n  . %s\n  seqctl status\n\n", path(adminDir, "env"))
	if p.set != "" && len(p.join) == 0 {
		fmt.Fprintf(w, "Register the Set, and then move keys to it with seqctl set balance:\n\n  seqctl set create %s --stores %s\n\n", p.set, shell.Quote(strings.Join(storeAddrs(p.stores()), ",")))
	}
	for _, n := range p.nodes {
		if n.nodeKind == storeNode && len(p.join) > 0 {
			fmt.Fprintf(w, "Add %s to its Set, and later to the setting stores of that Set's AllocSvrs:\n\n  seqctl --server %s nodes add-store %[1]s --raft %[3]s --addr %s\n\n",
				n.Name, shell.Quote(strings.Join(p.joinedStores(), ",")), shell.Quote(n.Addr.Raft()), shell.Quote(n.Addr.Store()))
		}
	}
	if p.newCluster() {
		fmt.Fprintf(w, "Write your application's addresses, CA and token to an environment file:\n\n  seqctl user add app --role allocate --env app.env\n\n")
		fmt.Fprintf(w, "For monitoring, add a token to the Prometheus job, and copy its folder to Prometheus:\n\n")
		fmt.Fprintf(w, "  seqctl user add prometheus --role read --out %s\n\n", path(adminDir, prometheusDir, "seqsvr.token"))
	}
	fmt.Fprintf(w, "Keep %s off the cluster's machines. You need it to add nodes and for\nseqctl certs renew: the certificates expire in %d days.\n", path(caDir), p.days)
	if combined && len(p.join) > 0 {
		fmt.Fprintf(w, "\nIf the cluster began as a single node, set join in that node's %s afterwards.\n", configFile)
	}
}
