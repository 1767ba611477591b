package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/faults"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/powercut"
	"github.com/seqsvr/seqsvr/node/cluster"
)

type machines struct {
	faults.Cluster
	*namespaces
	processes *cluster.Processes
	disks     map[string]*powercut.Disk // by store, if the run has the fault power-loss-set
	coldKeys  int
}

var _ faults.Machines = (*machines)(nil)

func (f *runFlags) start(ctx context.Context, dir string, sandboxed bool) (*cluster.Processes, faults.Cluster, error) {
	o := cluster.ProcessOptions{
		Bin: f.bin, Dir: filepath.Join(dir, "cluster"), Sets: f.sets, Stores: f.stores, Allocs: f.allocs, LeaseTTL: f.leaseTTL,
	}
	if !sandboxed {
		p, err := cluster.StartProcesses(ctx, o)
		return p, faults.Processes(p, f.leaseTTL, f.half()...), err
	}
	network, err := newNamespaces()
	if err != nil {
		return nil, nil, err
	}
	o.Wrap = network.Wrap
	disks := map[string]*powercut.Disk{}
	o.Host = func(p *cluster.Process) (_ string, err error) {
		switch {
		case p.Program != "storesvr":
		case slices.Contains(f.can, powerLossFault):
			disks[p.ID], err = powercut.Mount(p.DataDir)
		case slices.Contains(f.can, "disk-full"):
			err = mountDisk(p.DataDir)
		}
		if err != nil {
			return "", err
		}
		return network.Add(p.ID, filepath.Dir(p.DataDir))
	}
	p, err := cluster.StartProcesses(ctx, o)
	return p, &machines{Cluster: faults.Processes(p, f.leaseTTL, f.half()...), namespaces: network, processes: p, disks: disks}, err
}

// NodesOf implements faults.Machines.
func (m *machines) NodesOf(set string) (stores, allocs []string) {
	for _, p := range m.processes.StoresOf(set) {
		stores = append(stores, p.ID)
	}
	for _, p := range m.processes.AllocsOf(set) {
		allocs = append(allocs, p.ID)
	}
	return stores, allocs
}

// CutDisks implements faults.Machines.
func (m *machines) CutDisks(stores ...string) (restore func() error, err error) {
	for _, store := range stores {
		err = errors.Join(err, m.disks[store].Cut())
	}
	return func() (err error) {
		for _, store := range stores {
			err = errors.Join(err, m.disks[store].Restore())
		}
		return err
	}, err
}

// FillDisk implements faults.Machines.
func (m *machines) FillDisk(ctx context.Context, node string) (func() error, error) {
	store := m.processes.Stores[slices.Index(m.Stores(), node)]
	before, err := os.Stat(store.LogPath)
	if err != nil {
		return nil, err
	}
	free, err := fillDisk(store.DataDir)
	if err != nil {
		return nil, err
	}
	if err := m.writeUntilFull(ctx, store.LogPath, before.Size()); err != nil {
		return nil, errors.Join(err, free())
	}
	return free, nil
}

// writeUntilFull allocates numbers for new keys until a store logs a failed write. The regular test
// load is too small to fill the store's preallocated files.
func (m *machines) writeUntilFull(ctx context.Context, logPath string, offset int64) error {
	c, err := client.Dial(ctx, m.processes.Addrs())
	if err != nil {
		return err
	}
	defer c.Close()
	keys := make([]client.Request, 1000)
	for notify.Pause(ctx, 20*time.Millisecond) {
		log, err := os.ReadFile(logPath)
		if err != nil || bytes.Contains(log[offset:], []byte("the disk is full")) {
			return err
		}
		for i := range keys {
			m.coldKeys++
			keys[i] = client.Request{Key: client.Name("conv", fmt.Sprintf("disk-full-%d", m.coldKeys)), N: 1}
		}
		call, cancel := context.WithTimeout(ctx, time.Second)
		_, _ = c.AllocMany(call, keys) // expected to fail when the leader's disk is full
		cancel()
	}
	return errors.New("the store never reported a full disk")
}
