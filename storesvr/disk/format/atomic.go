package format

import durable "github.com/seqsvr/seqsvr/internal/files"

// WriteAtomic replaces a file so that a crash leaves either the old or the new contents. It reports
// a failure as an *IOError.
func WriteAtomic(path string, b []byte) error {
	if err := durable.Replace(path, b, durable.Private); err != nil {
		return &IOError{Path: path, Op: "write", Err: err}
	}
	return nil
}

// SyncDir syncs a directory, so that its entries survive a crash. It reports a failure as an
// *IOError.
func SyncDir(dir string) error {
	if err := durable.SyncDir(dir); err != nil {
		return &IOError{Path: dir, Op: "sync", Err: err}
	}
	return nil
}
