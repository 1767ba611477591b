package numbers

import (
	"encoding/gob"
	"fmt"
	"io"
	"os"
)

// spoolChunk is how many counters a spool keeps in memory.
const spoolChunk = 1 << 16

type spooled struct {
	Space, Key string
	Number     int64
}

// spool holds validated counters until all input is read. It overflows into a temporary file.
type spool struct {
	count   uint64
	tail    []spooled
	file    *os.File
	encoder *gob.Encoder
}

func (s *spool) add(c spooled) error {
	s.count++
	if s.tail = append(s.tail, c); len(s.tail) < spoolChunk {
		return nil
	}
	if err := s.flush(); err != nil {
		return fmt.Errorf("cannot buffer the counters: %w: set TMPDIR to a writable directory with free space", err)
	}
	return nil
}

func (s *spool) flush() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "seqctl-import-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // unlink now, so that a killed process leaves no file
		s.encoder = gob.NewEncoder(s.file)
	}
	err = s.encoder.Encode(s.tail)
	s.tail = s.tail[:0]
	return err
}

func (s *spool) each(visit func(spooled) error) error {
	if s.file != nil {
		if _, err := s.file.Seek(0, io.SeekStart); err != nil {
			return err
		}
	}
	decoder := gob.NewDecoder(s.file)
	for stored := int(s.count / spoolChunk); stored >= 0; stored-- {
		var chunk []spooled // use a new slice: gob does not overwrite fields whose encoded value is zero
		if stored == 0 {
			chunk = s.tail
		} else if err := decoder.Decode(&chunk); err != nil {
			return err
		}
		for _, c := range chunk {
			if err := visit(c); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *spool) close() {
	if s.file != nil {
		s.file.Close()
		_ = os.Remove(s.file.Name()) // Windows cannot remove an open file
	}
}
