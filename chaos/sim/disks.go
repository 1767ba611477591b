package sim

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
)

// memoryDrive is an in-memory disk that never loses a finished write.
type memoryDrive struct{ durable.Storage }

func (c *Cluster) newDrive() drive {
	if c.opt.Files == "" {
		return memoryDrive{durable.MemoryStorage()}
	}
	c.drives++
	dir := filepath.Join(c.opt.Files, strconv.Itoa(c.drives))
	if c.opt.newDrive != nil {
		return c.opt.newDrive(dir)
	}
	return fileDrive(dir)
}

func (d memoryDrive) open(storesvr.Config) (durable.Storage, error) { return d.Storage, nil }
func (d memoryDrive) joined() bool                                  { return d.Identity.Identity().Joined }

// Copies the disk without the state machine, which the next process rebuilds from the snapshot and
// the log.
func (d memoryDrive) copied() drive {
	c := durable.MemoryStorage()
	if err := errors.Join(copyVotes(c, d.Storage), copySnapshot(c, d.Storage), copyLog(c, d.Storage),
		c.Identity.SaveIdentity(func(id *disk.Identity) { *id = d.Identity.Identity() })); err != nil {
		panic(err)
	}
	return memoryDrive{c}
}

func copyVotes(to, from durable.Storage) error {
	for _, k := range []string{"CurrentTerm", "LastVoteTerm"} {
		v, err := from.Stable.GetUint64([]byte(k))
		if err == nil {
			err = to.Stable.SetUint64([]byte(k), v)
		}
		if err != nil {
			return err
		}
	}
	if v, err := from.Stable.Get([]byte("LastVoteCand")); err == nil { // an error means that the store has never voted
		return to.Stable.Set([]byte("LastVoteCand"), v)
	}
	return nil
}

func copyLog(to, from durable.Storage) error {
	first, _ := from.Log.FirstIndex()
	last, err := from.Log.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	logs := make([]*raft.Log, last-first+1)
	for i := range logs {
		logs[i] = new(raft.Log)
		if err := from.Log.GetLog(first+uint64(i), logs[i]); err != nil {
			return err
		}
	}
	to.Log.(guard.Watermark).NoteCommitted(from.Log.(guard.Watermark).Committed())
	return to.Log.StoreLogs(logs)
}

func copySnapshot(to, from durable.Storage) error {
	list, err := from.Snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	m, r, err := from.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer r.Close()
	sink, err := to.Snapshots.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(sink, r)
	return errors.Join(err, sink.Close())
}

// fileDrive is a directory with the files of a real store. A crash keeps what was written to the
// files, and loses unflushed records.
type fileDrive string

func (d fileDrive) open(cfg storesvr.Config) (durable.Storage, error) {
	return storesvr.OpenDisk(string(d), cfg)
}

func (d fileDrive) joined() bool {
	id, _, err := disk.LoadIdentity(string(d))
	return err == nil && id.Joined
}

func (d fileDrive) copied() drive {
	to, err := os.MkdirTemp(filepath.Dir(string(d)), "copy-")
	if err == nil {
		err = os.CopyFS(to, os.DirFS(string(d)))
	}
	if err != nil {
		panic(err)
	}
	return fileDrive(to)
}

// flip flips one bit of a file. The position is given as a fraction, between 0 and 1, of the used
// part of the file.
func (d fileDrive) flip(name string, at float64, bit int) {
	path := filepath.Join(string(d), name)
	b, err := os.ReadFile(path)
	if name == format.WALFile && errors.Is(err, fs.ErrNotExist) {
		return // The store has not learned the cluster version yet.
	}
	if err != nil {
		panic(err)
	}
	used := bytes.TrimRight(b, "\x00")
	i := int(at * float64(len(used)))
	b[i] ^= 1 << bit
	if err := os.WriteFile(path, b, 0o600); err != nil {
		panic(err)
	}
}
