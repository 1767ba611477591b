package cutover

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Marks is a client of the Redis server being migrated. It maintains the markers in Redis that show
// which keys this cluster has taken over.
type Marks struct {
	c       *redis.Client
	at      access.Cutover
	cluster Cluster
}

const clientName = "seqsvr-cutover"

func init() { redis.SetLogger(&logging.VoidLogger{}) } // silence go-redis; calls return their errors

// Open returns a client for the cutover's Redis server, which connects on first use. It opens at
// most conns connections. The patience parameter is the dial, read and write timeout.
func Open(at access.Cutover, cluster Cluster, conns int, patience time.Duration) *Marks {
	o := &redis.Options{
		Addr: at.Addr, DB: int(at.DB), Username: at.User, Password: at.Password, ClientName: clientName,
		MaxRetries:    -1, // never retry, because a failed script may have run
		DialerRetries: 1, DialTimeout: patience, ReadTimeout: patience, WriteTimeout: patience,
		PoolSize: conns, ContextTimeoutEnabled: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	if at.TLS {
		o.Dialer = tlsDialer(at.CA, patience)
	}
	return &Marks{c: redis.NewClient(o), at: at, cluster: cluster}
}

// tlsDialer reports a failed handshake as a failed dial, because no command has been sent.
func tlsDialer(ca string, timeout time.Duration) func(context.Context, string, string) (net.Conn, error) {
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: timeout}, Config: &tls.Config{MinVersion: tls.VersionTLS12}}
	if ca != "" {
		d.Config.RootCAs = x509.NewCertPool()
		d.Config.RootCAs.AppendCertsFromPEM([]byte(ca)) // if the PEM is invalid, the pool stays empty and the handshake fails
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := d.DialContext(ctx, network, addr)
		if op, ok := errors.AsType[*net.OpError](err); err == nil || ok && op.Op == "dial" {
			return conn, err
		}
		if errors.As(err, new(x509.UnknownAuthorityError)) {
			err = fmt.Errorf("%w: pass its CA to seqctl cutover start --redis-ca", err)
		}
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
}

// Close ends the connections.
func (m *Marks) Close() { m.c.Close() }

// Matches reports whether a Redis key is part of the cutover.
func (m *Marks) Matches(key string) bool { return m.at.Matches(key) }

// Number is a sequence number that this cluster has allocated for a key, for Marks.Confirm to
// record in Redis. The cluster's counter must already be at least Last.
type Number struct {
	Key  string
	Last int64
	// Confirmed is set if the number may be returned to the client. An unconfirmed number must be
	// discarded.
	Confirmed bool
}

const confirmRetryDelay = 100 * time.Millisecond

// Confirm records numbers in Redis before they are returned to clients. It is idempotent, and
// retries until ctx ends, because an unconfirmed number is skipped forever.
func (m *Marks) Confirm(ctx context.Context, turn Turn, numbers []Number) error {
	keys, args := m.batch(len(numbers))
	args = append(args, int64(turn))
	for i := range numbers {
		keys, args = append(keys, numbers[i].Key), append(args, numbers[i].Last)
	}
	out, err := confirmScript.Run(ctx, m.c, keys, args...).Int64Slice()
	for err != nil && ctx.Err() == nil && !errorContains(err, "LOSTMARKS", "READONLY", "NOPERM") {
		notify.Pause(ctx, confirmRetryDelay)
		out, err = confirmScript.Run(ctx, m.c, keys, args...).Int64Slice()
	}
	if err != nil || len(out) != len(numbers) {
		e := m.failed(err, true)
		e.Code = seqpb.Code_CODE_UNKNOWN_RESULT
		return e
	}
	for i := range numbers {
		numbers[i].Confirmed = out[i] == 1
	}
	return nil
}

func (m *Marks) batch(n int) (keys []string, args []any) {
	return append(make([]string, 0, n+1), access.CutoverKey("")), append(make([]any, 0, n+2), m.at.ID)
}

var (
	// ErrLost reports that Redis has lost data: its record of the cutover is missing or out of
	// date.
	ErrLost = errors.New("it has lost writes or is another server, so matching keys are refused: " +
		"import the counters from your database, then run seqctl cutover here --lost")
	// ErrStarting reports that the cutover is still starting. Nodes that do not know of it yet may
	// allocate numbers without checking Redis.
	ErrStarting = errors.New("the cutover has not finished starting: run seqctl cutover start again")
)

// Error is a failed call to the source Redis server.
type Error struct {
	Code seqpb.Code
	Err  error
	addr string
}

func (e *Error) Error() string { return fmt.Sprintf("the Redis server at %s: %v", e.addr, e.Err) }
func (e *Error) Unwrap() error { return e.Err }

// SeqCode returns the error's result code, for status.CodeOf.
func (e *Error) SeqCode() seqpb.Code { return e.Code }

func errorContains(err error, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(err.Error(), word) })
}

// failed wraps a Redis error. counts is true if the failed command may have incremented a counter.
func (m *Marks) failed(err error, counts bool) *Error {
	e := &Error{Code: seqpb.Code_CODE_UNAVAILABLE, Err: err, addr: m.at.Addr}
	var op *net.OpError
	switch {
	case err == nil:
		e.Err = errors.New("the reply has an unexpected length")
		e.Code = seqpb.Code_CODE_UNKNOWN_RESULT
	case errorContains(err, "STARTING"):
		e.Err = ErrStarting
	case errorContains(err, "READONLY"):
		e.Err = errors.New("it is a read-only replica: run seqctl cutover start with the address of the primary")
	case errors.Is(err, ErrLost), errorContains(err, "LOSTMARKS"):
		e.Err, e.Code = ErrLost, seqpb.Code_CODE_INVALID_ARGUMENT
	case errors.As(err, &op) && op.Op == "dial", errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrClosed):
		// The command was never sent, so no counter has changed.
	case counts:
		e.Err, e.Code = fmt.Errorf("%w: the increment may or may not have been applied", err), seqpb.Code_CODE_UNKNOWN_RESULT
	}
	return e
}
