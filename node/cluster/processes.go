package cluster

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ProcessOptions configures a multi-process cluster. A zero field selects the default.
type ProcessOptions struct {
	// Bin is the directory with the storesvr and allocsvr binaries; see BuildPrograms. It is
	// required.
	Bin string
	// Dir is the directory for data, configuration files and logs. It is required, and is created
	// if needed.
	Dir string
	// Sets is the number of Sets; Stores and Allocs are the numbers of nodes per Set. The defaults
	// are 1, 3 and 2. The first Set initially owns all keys.
	Sets, Stores, Allocs int
	// Redis enables the Redis port of each AllocSvr.
	Redis bool

	LeaseTTL, RaftTimeout time.Duration
	Sections              uint32
	// Settings adds or replaces keys of a node's configuration file.
	Settings func(node string) map[string]string
	// Wrap changes a node's command line, for example to run the node in a network namespace.
	Wrap func(node string, argv []string) []string
	// Host sets up the network for a new node and returns its IPv4 address. If nil, loopback is
	// used.
	Host func(*Process) (string, error)
}

// Processes is a running cluster in which each node is a separate process.
type Processes struct {
	Stores []*Process
	Allocs []*Process
	opts   ProcessOptions
	arenas string
}

// StartProcesses starts a cluster and waits until it serves. ctx limits only the startup, so call
// Stop to end the cluster. After an error, no process is left running.
func StartProcesses(ctx context.Context, o ProcessOptions) (_ *Processes, err error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	p := &Processes{opts: o}
	defer func() {
		if err != nil {
			p.Stop()
		}
	}()
	if p.arenas, err = arenaDir(o.Dir); err != nil {
		return nil, err
	}
	for n := range p.opts.Sets {
		if err := p.addSet(setName(n)); err != nil {
			return nil, err
		}
	}
	for _, m := range p.StoresOf(setName(0)) {
		if err := m.create(ctx); err != nil {
			return nil, err
		}
	}
	for _, m := range p.all() {
		if err := m.Start(); err != nil {
			return nil, err
		}
	}
	// Include processes that have already exited, so that their startup errors are reported.
	for _, m := range p.all() {
		if err := m.WaitReady(ctx); err != nil {
			return nil, err
		}
	}
	storesOf := func(set string) []string { return addrsOf(p.StoresOf(set)) }
	if err := createSets(ctx, p.opts.Sets, storesOf); err != nil {
		return nil, err
	}
	return p, p.WaitReady(ctx)
}

func (o *ProcessOptions) complete() error {
	if o.Bin == "" || o.Dir == "" {
		return errors.New("ProcessOptions.Bin and ProcessOptions.Dir are required")
	}
	var err error
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return err
	}
	for _, program := range []string{"storesvr", "allocsvr"} {
		if _, err := os.Stat(filepath.Join(o.Bin, program)); err != nil {
			return fmt.Errorf("program missing: %w: build it first, see BuildPrograms", err)
		}
	}
	set(&o.Sets, 1)
	set(&o.Stores, 3)
	set(&o.Allocs, 2)
	return nil
}

// arenaDir creates a directory for arenas in shared memory or, failing that, in dir.
func arenaDir(dir string) (string, error) {
	if d, err := os.MkdirTemp(sharedMemory, "seqsvr-test-"); err == nil {
		return d, nil
	}
	d := filepath.Join(dir, "arenas")
	return d, os.MkdirAll(d, 0o755)
}

func (p *Processes) all() []*Process { return slices.Concat(p.Stores, p.Allocs) }

// addSet configures the initial stores and AllocSvrs of a Set, without starting them.
func (p *Processes) addSet(set string) error {
	var peers []string
	names := Options{Sets: p.opts.Sets}
	for n := range p.opts.Stores {
		m, err := p.newStore(names.storeName(set, n), set)
		if err != nil {
			return err
		}
		peers = append(peers, m.ID+"="+m.RaftAddr+"/"+m.RPCAddr)
	}
	for _, m := range p.StoresOf(set) {
		m.settings["bootstrap"] = "true"
		m.settings["peers"] = "[" + strings.Join(peers, ", ") + "]"
	}
	for range p.opts.Allocs {
		if _, err := p.newAlloc(fmt.Sprintf("a%d", len(p.Allocs)+1), set); err != nil {
			return err
		}
	}
	return nil
}

// StoresOf returns the store processes of a Set.
func (p *Processes) StoresOf(set string) []*Process { return ofSet(p.Stores, set) }
func (p *Processes) AllocsOf(set string) []*Process { return ofSet(p.Allocs, set) }

func ofSet(ms []*Process, set string) []*Process {
	return slices.DeleteFunc(slices.Clone(ms), func(m *Process) bool { return m.Set != set })
}

func (p *Processes) newStore(id, set string) (*Process, error) {
	m := p.newProcess("storesvr", id)
	addrs, err := p.addrsFor(m)
	if err != nil {
		return nil, err
	}
	m.Set = set
	m.RPCAddr, m.RaftAddr, m.HTTPAddr = addrs[0], addrs[1], addrs[2]
	s := m.settings
	s["set"], s["data"] = set, m.DataDir
	s["spaces"] = "[uid:uid, conv:name]" // Both are ordinary, as in a Cluster, until a test switches one.
	if set != setName(0) {
		s["directory"] = "[" + strings.Join(p.StoreAddrs(), ", ") + "]"
	}
	s["rpc_listen"], s["raft_listen"], s["http_listen"] = m.RPCAddr, m.RaftAddr, m.HTTPAddr
	putIf(s, "lease_ttl", p.opts.LeaseTTL)
	putIf(s, "raft_timeout", p.opts.RaftTimeout)
	putIf(s, "sections", p.opts.Sections)
	p.Stores = append(p.Stores, m)
	return m, nil
}

func (p *Processes) newAlloc(id, set string) (*Process, error) {
	m := p.newProcess("allocsvr", id)
	addrs, err := p.addrsFor(m)
	if err != nil {
		return nil, err
	}
	m.Set = set
	m.RPCAddr, m.HTTPAddr = addrs[0], addrs[1]
	m.ArenaPath = filepath.Join(p.arenas, id)
	s := m.settings
	s["data"], s["arena"] = m.DataDir, m.ArenaPath
	s["rpc_listen"], s["http_listen"] = m.RPCAddr, m.HTTPAddr
	if p.opts.Redis {
		m.RedisAddr = addrs[2]
		s["redis_listen"] = m.RedisAddr
	}
	s["stores"] = "[" + strings.Join(addrsOf(p.StoresOf(set)), ", ") + "]"
	p.Allocs = append(p.Allocs, m)
	return m, nil
}

func (p *Processes) addrsFor(m *Process) ([]string, error) {
	addrs, err := nodeaddr.FreePorts(3)
	if err != nil || p.opts.Host == nil {
		return addrs, err
	}
	host, err := p.opts.Host(m)
	for i, addr := range addrs {
		addrs[i] = host + addr[strings.LastIndex(addr, ":"):]
	}
	return addrs, err
}

func putIf[T comparable](s map[string]string, key string, v T) {
	var zero T
	if v != zero {
		s[key] = fmt.Sprint(v)
	}
}

func (p *Processes) newProcess(program, id string) *Process {
	dir := filepath.Join(p.opts.Dir, id)
	// The name depends on the directory, so that the nodes of two test clusters reject each other.
	name := fmt.Sprintf("test-%08x", crc32.ChecksumIEEE([]byte(p.opts.Dir)))
	return &Process{
		ID: id, Program: program, opts: &p.opts,
		DataDir: filepath.Join(dir, "data"), LogPath: filepath.Join(dir, "log"),
		configPath: filepath.Join(dir, "config.yaml"),
		settings:   map[string]string{"cluster": name, "node": id, "log_level": "info", "insecure": "true"},
	}
}

// AddAlloc starts one more AllocSvr of the first Set and waits until it is ready.
func (p *Processes) AddAlloc(ctx context.Context) (*Process, error) {
	m, err := p.newAlloc(fmt.Sprintf("a%d", len(p.Allocs)+1), setName(0))
	if err != nil {
		return nil, err
	}
	return m, m.StartReady(ctx)
}

// AddStore starts a store with an empty directory. The caller must add it to the Set through the
// admin API.
func (p *Processes) AddStore() (*Process, error) {
	m, err := p.newStore(fmt.Sprintf("s%d", len(p.Stores)+1), setName(0))
	if err != nil {
		return nil, err
	}
	return m, m.Start()
}

// WaitReady waits until every running process is ready and every section has an owner.
func (p *Processes) WaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, child.ReadyTimeout)
	defer cancel()
	for _, m := range p.all() {
		if m.Running() {
			if err := m.WaitReady(ctx); err != nil {
				return err
			}
		}
	}
	for {
		rep, err := p.Status(ctx)
		if err == nil {
			if err = settled(rep); err == nil {
				return nil
			}
		}
		if !notify.Pause(ctx, 20*time.Millisecond) {
			return fmt.Errorf("the cluster is not ready: %w", errors.Join(err, ctx.Err()))
		}
	}
}

func settled(rep *seqpb.StatusReply) error {
	for _, s := range rep.Sets {
		if s.Unowned > 0 || s.Moving > 0 {
			return fmt.Errorf("set %s: %d sections unowned, %d moving", s.Name, s.Unowned, s.Moving)
		}
	}
	return nil
}

// Addrs are the client addresses of the AllocSvrs.
func (p *Processes) Addrs() []string { return addrsOf(p.Allocs) }

// StoreAddrs are the RPC addresses of the first Set's stores.
func (p *Processes) StoreAddrs() []string { return addrsOf(p.StoresOf(setName(0))) }

func addrsOf(ms []*Process) (addrs []string) {
	for _, m := range ms {
		addrs = append(addrs, m.RPCAddr)
	}
	return addrs
}

// Status returns the cluster status from the first running node that answers.
func (p *Processes) Status(ctx context.Context) (*seqpb.StatusReply, error) {
	err := errors.New("no node is running")
	for _, m := range p.all() {
		if !m.Running() {
			continue
		}
		var rep *seqpb.StatusReply
		if rep, err = statusOf(ctx, m.RPCAddr); err == nil {
			return rep, nil
		}
	}
	return nil, err
}

const statusTimeout = 2 * time.Second

func statusOf(ctx context.Context, addr string) (*seqpb.StatusReply, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	rep, err := rpc.Dialer{}.Status(ctx, addr, &seqpb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	if r := rep.Refusal; r != nil && r.Code != seqpb.RefusalCode_REFUSAL_NONE {
		return nil, errors.New(r.Message)
	}
	return rep, nil
}

// Leader returns the leader of the first Set.
func (p *Processes) Leader(ctx context.Context) (*Process, error) { return p.LeaderOf(ctx, setName(0)) }

// LeaderOf waits until a Set has a leader, and returns it.
func (p *Processes) LeaderOf(ctx context.Context, set string) (*Process, error) {
	for {
		err := errors.New("no store is running")
		for _, asked := range p.StoresOf(set) {
			if !asked.Running() {
				continue
			}
			var rep *seqpb.StatusReply
			if rep, err = statusOf(ctx, asked.RPCAddr); err != nil {
				continue
			}
			if m := p.leaderIn(rep, set); m != nil {
				return m, nil
			}
		}
		if !notify.Pause(ctx, 20*time.Millisecond) {
			return nil, fmt.Errorf("set %s has no leader: %w", set, errors.Join(err, ctx.Err()))
		}
	}
}

func (p *Processes) leaderIn(rep *seqpb.StatusReply, set string) *Process {
	for _, of := range rep.Sets {
		for _, s := range of.Stores {
			for _, m := range p.StoresOf(set) {
				if s.Role == "leader" && s.Id == m.ID && m.Running() {
					return m
				}
			}
		}
	}
	return nil
}

// Stop stops all processes, killing any that do not exit gracefully, and removes the arenas. Data
// and logs stay in Dir.
func (p *Processes) Stop() {
	for _, tier := range [][]*Process{p.Allocs, p.Stores} {
		var wg sync.WaitGroup
		for _, m := range tier {
			wg.Go(func() { m.end() })
		}
		wg.Wait()
	}
	if p.arenas != "" {
		_ = os.RemoveAll(p.arenas)
	}
}

// Logs writes the last bytesEach bytes of each node's log to w, to diagnose a failed test.
func (p *Processes) Logs(w io.Writer, bytesEach int) {
	for _, m := range p.all() {
		fmt.Fprintf(w, "--- %s (%s)\n%s\n", m.ID, m.LogPath, m.Tail(bytesEach))
	}
}

// BuildPrograms builds the named binaries of this module into dir.
func BuildPrograms(ctx context.Context, dir string, programs ...string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	args := []string{"build", "-o", dir + string(filepath.Separator)}
	for _, p := range programs {
		args = append(args, "github.com/seqsvr/seqsvr/cmd/"+p)
	}
	return child.Run(exec.CommandContext(ctx, "go", args...))
}
