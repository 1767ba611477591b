package config

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
)

// Combined is the configuration of seqsvr run, which runs a StoreSvr and an AllocSvr in one
// process. The Check method derives the configuration of each.
type Combined struct {
	Store StoreSvr
	Alloc AllocSvr
	// Join lists members of the existing Set that this node joins.
	Join []string

	advertiseHost, listenHost string
	redisAdvertise            string
	peers                     []string
	arenaDir                  string
	storeFlags                *pflag.FlagSet
}

// Load returns the validated settings of a node for node.Start. It takes the flags of seqsvr run, such as
// "--data", DIR or "--config", FILE. It ignores the environment, whose SEQ_ variables may be meant for a client.
func Load(args ...string) (*Combined, error) {
	c, fs := &Combined{}, pflag.NewFlagSet("", pflag.ContinueOnError)
	fs.SetOutput(io.Discard)
	file := fs.String("config", "", "")
	k := NewKeys(fs, c.Declare)
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	if fs.NArg() > 0 {
		return nil, fmt.Errorf("%q is not a flag", fs.Arg(0))
	}
	if err := k.Load(*file, func(string) (string, bool) { return "", false }); err != nil {
		return nil, err
	}
	if err := c.Check(k); err != nil {
		return nil, err
	}
	return c, nil
}

// ListsPeers reports whether the setting peers is given, if only with this node.
func (c *Combined) ListsPeers() bool { return len(c.peers) > 0 }

// derivedKeys lists StoreSvr and AllocSvr settings that the combined binary fills in itself, or has no use for.
var derivedKeys = []string{"node", "data", "peers", "bootstrap", "stores", "arena", "test-log-delay", "pool", "pool-domain", "pool-host"}

func isDerived(flag string) bool {
	return slices.Contains(derivedKeys, flag) || strings.HasSuffix(flag, "-listen") || strings.HasSuffix(flag, "-advertise")
}

// Declare registers the settings of the node, its StoreSvr and its AllocSvr as flags.
func (c *Combined) Declare(fs *pflag.FlagSet) {
	allocFlags := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.storeFlags = pflag.NewFlagSet("", pflag.ContinueOnError)
	c.Alloc.Declare(allocFlags)
	c.Store.Declare(c.storeFlags)
	for _, tier := range []*pflag.FlagSet{allocFlags, c.storeFlags} {
		tier.VisitAll(func(f *pflag.Flag) {
			if !isDerived(f.Name) && fs.Lookup(f.Name) == nil {
				fs.AddFlag(f)
			}
		})
	}
	fs.Lookup("backup-dir").Usage = `directory for scheduled backups, preferably on another disk; "" for none (default: backups in the data directory)`
	fs.StringVar(&c.Alloc.Node, "node", "", "name of this node, unique in the cluster (default without peers and join: n1)")
	fs.StringVar(&c.Store.Data, "data", "", "directory of this node's state; required")
	fs.StringSliceVar(&c.peers, "peers", nil, "initial nodes, including this one, each NAME=HOST[:CLIENT_PORT] or NAME=RAFT_ADDR/STORE_ADDR; empty for a single node")
	fs.StringSliceVar(&c.Join, "join", nil, "join an existing cluster through these nodes, each HOST[:CLIENT_PORT], and never bootstrap one")
	fs.StringVar(&c.arenaDir, "arena-dir", "", "directory of the arena, on a memory file system (default: /dev/shm)")
	c.declareAddresses(fs)
}

// Locate fills in the node's name, paths and addresses without validating the other settings. A
// health check needs nothing more.
func (c *Combined) Locate(k *Keys) error {
	a := &c.Alloc
	if len(c.peers)+len(c.Join) == 0 {
		a.Node = cmp.Or(a.Node, "n1")
	}
	if err := name(a.Node); err != nil {
		return k.wrap("node", err)
	}
	if err := k.absolutePaths("data", "backup-dir", "arena-dir", "tls-cert", "tls-key", "tls-ca"); err != nil {
		return err
	}
	if err := a.Security.locate(k, a.Node); err != nil {
		return err
	}
	return errors.Join(c.resolveAddresses(k)...)
}

// Check validates the settings and fills in the Store and Alloc fields.
func (c *Combined) Check(k *Keys) error {
	if err := c.Locate(k); err != nil {
		return err
	}
	if err := errors.Join(c.checkOwnPeer(k), c.checkExposure(k), c.mirrorSharedKeys(k)); err != nil {
		return err
	}
	a, s := &c.Alloc, &c.Store
	s.Node, a.Data, a.Arena = a.Node, filepath.Join(s.Data, "cache"), c.arenaPath()
	if !k.given("backup-dir") && s.Data != "" {
		s.BackupDir = filepath.Join(s.Data, "backups")
	}
	if s.StoreMemoryMB == 0 {
		s.StoreMemoryMB = defaultStoreMemory(k, a.ArenaMaxMB)
	}

	problems := checkDistinct(k, c.listeners())
	if err := checkNotDev(s.Data); err != nil {
		problems = append(problems, k.Problem("data", "%v", err))
	}
	// The StoreSvr and the AllocSvr share some settings, so remove duplicate errors.
	for _, tier := range []error{a.Check(c.allocKeys(k)), s.Check(storeKeys(k))} {
		var joined interface{ Unwrap() []error }
		if !errors.As(tier, &joined) {
			continue
		}
		for _, p := range joined.Unwrap() {
			if !slices.ContainsFunc(problems, func(seen error) bool { return seen.Error() == p.Error() }) {
				problems = append(problems, p)
			}
		}
	}
	return errors.Join(problems...)
}

// mirrorSharedKeys copies the settings that both servers declare to the StoreSvr's configuration.
func (c *Combined) mirrorSharedKeys(k *Keys) (err error) {
	c.storeFlags.VisitAll(func(f *pflag.Flag) {
		shared := k.fs.Lookup(f.Name)
		if isDerived(f.Name) || shared == f {
			return
		}
		values := []string{shared.Value.String()}
		if list, ok := shared.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		err = errors.Join(err, set(f, values))
	})
	return err
}

func (c *Combined) allocKeys(k *Keys) *Keys {
	return k.renamed(map[string]string{
		"rpc-listen": "listen", "redis-listen": "redis", "http-listen": "http", "arena": "arena-dir", "stores": "peers",
	})
}

func storeKeys(k *Keys) *Keys { return k.renamed(map[string]string{"rpc-listen": "store-listen"}) }

// arenaPath returns the path of the shared-memory file. The path includes a hash of the data
// directory's path, so that two nodes with the same name on one machine get different files.
func (c *Combined) arenaPath() string {
	sum := sha256.Sum256([]byte(c.Store.Data))
	path := region.DefaultPath(c.Alloc.Cluster, fmt.Sprintf("%s-%x", c.Alloc.Node, sum[:4]), "arena")
	return filepath.Join(cmp.Or(c.arenaDir, filepath.Dir(path)), filepath.Base(path))
}
