package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/upgrade"
)

// convert brings the directory to the current format, or completes an interrupted conversion.
func (d *Dir) convert(id *Identity) error {
	if !isCurrent(id.Format) {
		if err := d.stage(id); err != nil {
			return fmt.Errorf("convert from store format %d: %w", id.Format, err)
		}
		id.Format = FormatVersion
		if err := id.Save(d.Path); err != nil {
			return err
		}
	}
	return upgrade.Finish(d.Path)
}

func (d *Dir) stage(id *Identity) error {
	if !id.Formatted || id.Discard != "" {
		// Data files that were never used, or that will be discarded, need no conversion.
		return errors.Join(upgrade.Abandon(d.Path), quarantine(d.Path))
	}
	if err := d.checkDataFilesExist(); err != nil {
		return err
	}
	return upgrade.Stage(d.Path, id.Format, buildConverted)
}

func buildConverted(dir string, snapshot io.Reader) error {
	if snapshot == nil {
		return Create(dir)
	}
	_, err := buildState(filepath.Join(dir, format.StateFile), snapshot, nil)
	return err
}

// WithCurrentFormat passes a stopped node's data directory to the callback. Data in an older format
// is first converted into a temporary directory under scratch ("" for the system default). The
// original is never changed.
func WithCurrentFormat(dir, scratch string, read func(dir string) error) error {
	id, known, err := LoadIdentity(dir)
	if err != nil {
		return err
	}
	if !known || (isCurrent(id.Format) && !upgrade.Pending(dir)) {
		return read(dir)
	}
	// Opening the database takes its file lock, so that no node can write during the conversion.
	db, err := format.OpenBolt(filepath.Join(dir, format.StateFile), &bbolt.Options{ReadOnly: true, Timeout: format.BoltLockTimeout})
	if err != nil {
		return err
	}
	defer db.Close()
	view, err := os.MkdirTemp(scratch, "seqsvr-converted-")
	if err != nil {
		return err
	}
	if err = upgrade.View(dir, view, id.Format, buildConverted); err == nil {
		if err = read(view); err != nil {
			err = fmt.Errorf("%s, read through a converted copy: %w", dir, err)
		}
	}
	return errors.Join(err, os.RemoveAll(view))
}
