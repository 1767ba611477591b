package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// inproc is a cluster in this process: three stores with real files, and one
// AllocSvr that is called without a network.
type inproc struct {
	ks      *keyset
	cluster *cluster.Cluster
	server  *allocsvr.Server
	space   terms.Space
	dir     string
	// shm is the directory under /dev/shm for the AllocSvr's counters, or "" if it could not be
	// created.
	shm string
	// Precomputed hashes of the string keys, or nil if the keys are integers.
	names []terms.Key
}

const inprocStartTimeout = 30 * time.Second

func openInproc(ctx context.Context, c *config) (_ target, err error) {
	p := &inproc{ks: newKeyset(c)}
	if p.dir, err = os.MkdirTemp("", "seqbench-"); err != nil {
		return nil, fmt.Errorf("no temporary directory: %w: see TMPDIR", err)
	}
	defer func() {
		if err != nil {
			_ = p.close()
		}
	}()
	p.shm, _ = os.MkdirTemp("/dev/shm", "seqbench-") // Without it, the arena is in p.dir.
	if p.cluster, err = cluster.Start(cluster.Options{Dir: p.dir, Allocs: 1, StopLinger: time.Millisecond, ArenaPath: p.arenaPath}); err != nil {
		return nil, fmt.Errorf("the cluster did not start: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, inprocStartTimeout)
	defer cancel()
	if err = p.cluster.WaitReady(ctx); err != nil {
		return nil, fmt.Errorf("the cluster is not ready: %s: try again", oneLine(err))
	}
	p.server = p.cluster.Alloc(0).Server
	var ok bool
	if p.space, ok = p.server.Routes().Load().Space(c.space); !ok {
		return nil, cli.Usagef("there is no space %q: see --space", c.space)
	}
	if err = checkKeyRange(p.space, c, p.ks); err != nil {
		return nil, err
	}
	if p.ks.names {
		p.names = make([]terms.Key, c.keys)
		for i := range p.names {
			if p.names[i], err = idOf(p.space, p.ks, i); err != nil {
				return nil, err
			}
		}
	}
	return p, nil
}

func (p *inproc) key(i int) terms.Key {
	if p.names != nil {
		return p.names[i]
	}
	k, _ := p.space.UID(p.ks.uid(i))
	return k
}

func (p *inproc) keys() *keyset  { return p.ks }
func (p *inproc) caller() caller { return &inprocCaller{p: p} }
func (p *inproc) bulk() caller   { return &inprocCaller{p: p} }

// All counters start at 0, because the cluster was created for this run.
func (p *inproc) current(_ context.Context, _ []int, into []uint64) error {
	clear(into)
	return nil
}

func (p *inproc) close() error {
	if p.cluster != nil {
		p.cluster.Kill() // the data is discarded, so a graceful stop is unnecessary
	}
	err := os.RemoveAll(p.dir)
	if p.shm != "" {
		err = errors.Join(err, os.RemoveAll(p.shm))
	}
	return err
}

func (p *inproc) arenaPath(node string) string {
	return filepath.Join(cmp.Or(p.shm, p.dir), node+".arena")
}

type inprocCaller struct {
	p *inproc
	requester
}

func (a *inprocCaller) alloc(keys []int, into []number) {
	if len(keys) == 1 {
		r, err := a.p.server.Local().AllocOne(context.Background(), a.p.key(keys[0]), 1, nil)
		if err != nil {
			into[0] = number{err: err, unknown: unknownOutcome(err)}
			return
		}
		into[0] = number{seq: uint64(r.First), gap: r.GapTo != 0}
		return
	}
	rep, err := a.p.server.Alloc(context.Background(), a.request(a.p.space.Name, a.p.ks, keys))
	if err != nil {
		fail(into, err, unknownOutcome(err))
		return
	}
	readReply(rep, into)
}
