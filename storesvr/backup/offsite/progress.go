package offsite

import (
	"os"
	"time"

	"go.uber.org/zap"
)

const progressEvery = 10 * time.Second

// progress logs how far a long upload has got. The bucket's client reads one part of a large file at a
// time. It needs the file's other methods to repeat a small one.
type progress struct {
	*os.File
	log    *zap.Logger
	logged time.Time
	sent   int64
}

func (p *progress) Read(b []byte) (int, error) {
	if time.Since(p.logged) >= progressEvery {
		p.logged = time.Now()
		p.log.Info("uploading a backup", zap.Int64("sent", p.sent))
	}
	n, err := p.File.Read(b)
	p.sent += int64(n)
	return n, err
}
