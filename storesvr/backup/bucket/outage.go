package bucket

import (
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// outage tracks for how long a server has been failing. All downloads of a Folder share it, so that a long
// outage delays a command once, and not once for each object.
type outage struct {
	limit time.Duration

	mu sync.Mutex
	// began is zero while the server answers. answered is set once it has.
	began    time.Time
	answered bool
}

// end notes that the server has answered.
func (o *outage) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.began, o.answered = time.Time{}, true
}

// isTransient reports whether a request that has failed with err is worth repeating. A server that has never
// answered is not waited for, because its address may be wrong.
func (o *outage) isTransient(err error) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	status := minio.ToErrorResponse(err).StatusCode
	busy := status >= http.StatusInternalServerError || status == http.StatusTooManyRequests
	unreachable := o.answered && errors.As(err, new(net.Error))
	if !busy && !unreachable {
		return false
	}
	if o.began.IsZero() {
		o.began = time.Now()
	}
	return time.Since(o.began) < o.limit
}
