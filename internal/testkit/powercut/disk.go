// Package powercut provides, for tests, a disk that loses its unsynced writes on demand.
//
// A Disk is an ext4 file system on a loop device. Cut shuts it down without writing its journal or
// its dirty pages, as the crash tests of xfstests do. The caller must be root. It should have a mount
// namespace of its own, so that the kernel removes the Disk when the process exits.
package powercut

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

const (
	// The image is a sparse file, and small enough for a test to fill it.
	imageBytes = 256 << 20

	// Every cut overwrites the synced contents of the control file without a sync.
	controlFile      = ".power-cut-control"
	synced, unsynced = "kept", "lost"
)

// Disk is a mounted file system.
type Disk struct{ image, dir string }

// Probe returns an error if this process cannot create a Disk.
func Probe() error {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		return err
	}
	f, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil || os.Geteuid() != 0 {
		return errors.Join(errors.New("needs root and loop devices"), err)
	}
	return f.Close()
}

// Mount creates an empty Disk at dir. Its image is the file dir.img.
func Mount(dir string) (*Disk, error) {
	d := &Disk{image: dir + ".img", dir: dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := errors.Join(os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, imageBytes)); err != nil {
		return nil, err
	}
	if err := run("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-J", "size=16", "-E", "lazy_itable_init=1,lazy_journal_init=1", d.image); err != nil {
		return nil, err
	}
	if err := d.mount(); err != nil {
		return nil, err
	}
	return d, files.Replace(filepath.Join(dir, controlFile), []byte(synced), files.Private)
}

// mount turns off the periodic journal commit, and the flush with which ext4 protects programs that
// rename a file without syncing it.
func (d *Disk) mount() error {
	return run("mount", "-t", "ext4", "-o", "loop,commit=600,noauto_da_alloc,noinit_itable", d.image, d.dir)
}

// Cut discards all unsynced writes. Every access then fails until Restore.
func (d *Disk) Cut() error {
	f, err := os.OpenFile(filepath.Join(d.dir, controlFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteString(unsynced); err != nil {
		return err
	}
	return shutDown(f)
}

// Restore mounts the Disk again after Cut, once no process has a file open on it. It fails unless
// the control file proves that the cut lost an unsynced write and kept a synced one.
func (d *Disk) Restore() error {
	if err := d.Unmount(); err != nil {
		return err
	}
	// Another mount namespace may still hold the dead file system, and mounting the same image would
	// return that.
	if err := run("cp", "--sparse=always", d.image, d.image+".next"); err != nil {
		return err
	}
	if err := os.Rename(d.image+".next", d.image); err != nil {
		return err
	}
	if err := d.mount(); err != nil {
		return err
	}
	got, err := os.ReadFile(filepath.Join(d.dir, controlFile))
	if err == nil && string(got) != synced {
		return fmt.Errorf("the power cut of %s proves nothing: its control file has %q instead of the synced %q", d.dir, got, synced)
	}
	return err
}

// Unmount detaches the Disk. Its image remains.
func (d *Disk) Unmount() error { return run("umount", d.dir) }

func run(argv ...string) error { return child.Run(exec.Command(argv[0], argv[1:]...)) }
