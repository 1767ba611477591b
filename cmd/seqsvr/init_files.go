package main

import (
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/config"
)

const (
	caDir, adminDir, backupDir = "ca", "admin", "backups"
	configFile                 = "seqsvr.yaml"
	optionsFile                = "init.json"
	caDays                     = 3650
	day                        = 24 * time.Hour
)

// The templates of the separate tiers use the blocks that seqsvr.yaml.tmpl defines.
//
//go:embed *.yaml.tmpl
var configTemplates embed.FS

// folder maps file names to their contents.
type folder map[string][]byte

func (f folder) write(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for name, content := range f {
		mode := os.FileMode(0o644)
		if filepath.Ext(name) == ".key" {
			mode = 0o600
		}
		if err := files.Replace(filepath.Join(dir, name), content, mode); err != nil {
			return err
		}
	}
	return nil
}

// write prepares all folders in a temporary directory and then moves them into
// place, so that a failed run can be repeated.
func (p *initPlan) write() (err error) {
	var names []string
	if p.newCluster() {
		names = []string{caDir, adminDir}
	}
	for _, n := range p.nodes {
		names = append(names, n.Name)
	}
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(p.out, name)); err == nil {
			return fmt.Errorf("%s already exists, so nothing was written: choose another --out, or add nodes with new names and --join", filepath.Join(p.out, name))
		}
	}
	if err := files.MkdirAll(p.out, 0o755); err != nil {
		return err
	}
	staging, err := os.MkdirTemp(p.out, ".init-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if err := p.stage(staging); err != nil {
		return err
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(staging, name), filepath.Join(p.out, name)); err != nil {
			return err
		}
	}
	if err := files.SyncDir(p.out); err != nil {
		return err
	}
	if p.newCluster() {
		return nil
	}
	return p.addServers()
}

func (p *initPlan) stage(staging string) error {
	dir := filepath.Join(p.out, caDir)
	if p.newCluster() {
		dir = filepath.Join(staging, caDir)
		pem, err := certs.NewAuthority(p.cluster, caDays*day)
		if err != nil {
			return err
		}
		options, _ := json.Marshal(sharedOptions{p.data, p.hosts, p.spaces, p.backupURL, p.clusterID}) // marshaling strings cannot fail
		if err := (folder{"ca.crt": pem.Cert, "ca.key": pem.Key, optionsFile: options}).write(dir); err != nil {
			return err
		}
	}
	ca, err := certs.OpenAuthority(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	if err != nil {
		return fmt.Errorf("no certificate authority in %s: %w: with --join, --out must be the directory of the first seqsvr init", dir, err)
	}
	if err := p.checkCurrent(ca); err != nil {
		return err
	}
	caCert, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return err
	}
	folders := map[string]folder{}
	if p.newCluster() {
		if folders[adminDir], err = p.adminFolder(ca); err != nil {
			return err
		}
	}
	for _, n := range p.nodes {
		if folders[n.Name], err = p.nodeFolder(ca, n); err != nil {
			return err
		}
	}
	for name, f := range folders {
		f["ca.crt"] = caCert
		if err := f.write(filepath.Join(staging, name)); err != nil {
			return err
		}
	}
	if !p.newCluster() {
		return nil
	}
	if servers := (cli.AdminEnvServers{All: p.seeds(), FirstSet: clientAddrs(p.stores())}); !slices.Equal(servers.All, servers.FirstSet) {
		if err := cli.WriteAdminEnv(filepath.Join(staging, adminDir, "env"), servers); err != nil {
			return err
		}
	}
	return p.prometheusFolder(caCert).write(filepath.Join(staging, adminDir, prometheusDir))
}

func (p *initPlan) nodeFolder(ca *certs.Authority, n plannedNode) (folder, error) {
	hosts := slices.Concat([]string{n.Addr.Host}, p.hosts, []string{"localhost", "127.0.0.1", "::1"})
	identity, pair, settings := n.Name, n.Name, n.configFile()
	if n.nodeKind == poolNode {
		identity, pair, settings = terms.MemberName("*", n.Addr.Host), config.PoolFiles, "pool.yaml"
		hosts = append(hosts, "*."+p.poolDomain)
	}
	for i, host := range hosts {
		hosts[i] = strings.TrimSuffix(host, ".") // Certificates name hosts without the trailing dot.
	}
	pem, err := ca.Node(identity, hosts, time.Duration(p.days)*day)
	if err != nil {
		return nil, err
	}
	data := p.data
	if n.nodeKind != combinedNode && !filepath.IsAbs(data) { // These binaries would look in their working directory.
		if data, err = filepath.Abs(filepath.Join(p.out, n.Name, data)); err != nil {
			return nil, err
		}
	}
	templates := template.Must(template.New("").Funcs(template.FuncMap{"quote": strconv.Quote}).ParseFS(configTemplates, "*.tmpl"))
	var yaml bytes.Buffer
	err = templates.ExecuteTemplate(&yaml, settings+".tmpl", map[string]any{
		"Cluster": ca.Cluster(), "ClusterID": p.clusterID, "Node": n, "NewCluster": p.newCluster(), "Set": p.set, "Directory": p.directory,
		"Peers": p.stores(), "Join": p.joinTargets(n), "Stores": slices.Concat(p.joinedStores(), storeAddrs(p.stores())),
		"PoolDomain": p.poolDomain, "Spaces": p.spaces, "RedisDatabases": p.redisDatabases(),
		"Data": filepath.Join(data, n.Name), "Backups": filepath.Join(data, backupDir), "BackupURL": p.backupURL,
	})
	return folder{n.configFile(): yaml.Bytes(), pair + ".crt": pem.Cert, pair + ".key": pem.Key}, err
}

// joinTargets returns the addresses through which node n joins the cluster. They include the other
// new nodes, so that n can rejoin later even if the original node is down.
func (p *initPlan) joinTargets(n plannedNode) []string {
	targets := slices.Clone(p.join)
	for _, other := range p.stores() {
		if len(p.join) > 0 && other != n {
			targets = append(targets, other.Addr.String())
		}
	}
	return targets
}

const adminEnv = `# Load into a shell to use seqctl as the administrator: . THIS_FILE
# Update seq_admin if you move this folder.
seq_admin=%s
export SEQ_SERVER=%s
export SEQ_CA="$seq_admin/ca.crt" SEQ_CERT="$seq_admin/admin.crt" SEQ_KEY="$seq_admin/admin.key"
`

func (p *initPlan) adminFolder(ca *certs.Authority) (folder, error) {
	pem, err := ca.User("admin", time.Duration(p.days)*day)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Join(p.out, adminDir))
	env := fmt.Appendf(nil, adminEnv, shell.Quote(dir), shell.Quote(strings.Join(p.seeds(), ",")))
	return folder{"admin.crt": pem.Cert, "admin.key": pem.Key, "env": env}, err
}

// redisDatabases returns the nodes' setting redis_databases. Added nodes follow only the cluster's mapping.
func (p *initPlan) redisDatabases() []string {
	if !p.newCluster() {
		return []string{rediskey.ClusterOnly}
	}
	spaces, _ := terms.ParseSpaces(p.spaces) // check has validated them
	return strings.Fields(rediskey.ForChat(spaces).String())
}
