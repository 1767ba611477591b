package marks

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
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Marks are the old server's, for one cut-over.
type Marks struct {
	c       *redis.Client
	at      access.Cutover
	cluster Cluster
}

// clientName is how the connections of a cut-over are known to the old server.
const clientName = "seqsvr-cutover"

func init() { redis.SetLogger(&logging.VoidLogger{}) } // each call has its error

// Open prepares to connect; the first call does. conns is the most connections.
func Open(at access.Cutover, cluster Cluster, conns int, patience time.Duration) *Marks {
	o := &redis.Options{
		Addr: at.Addr, DB: int(at.DB), Username: at.User, Password: at.Password, ClientName: clientName,
		MaxRetries:    -1, // a script that was carried out must not be again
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
		d.Config.RootCAs.AppendCertsFromPEM([]byte(ca)) // an empty pool fails the handshake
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

// Number is a number of this cluster's counter; it was raised at least so far.
type Number struct {
	Key  string
	Last int64
	// Confirmed: it may be given to whoever asked for it. Any other is nobody's.
	Confirmed bool
}

// confirmAgain is the pause after an answer that was lost.
const confirmAgain = 100 * time.Millisecond

// Confirm has the old server note numbers before anybody gets them. That can be repeated, so it
// is while ctx lasts: a number that is not confirmed is missing for ever.
func (m *Marks) Confirm(ctx context.Context, turn Turn, numbers []Number) error {
	keys, args := m.batch(len(numbers))
	args = append(args, int64(turn))
	for i := range numbers {
		keys, args = append(keys, numbers[i].Key), append(args, numbers[i].Last)
	}
	out, err := confirmScript.Run(ctx, m.c, keys, args...).Int64Slice()
	for err != nil && ctx.Err() == nil && !says(err, "LOSTMARKS", "READONLY", "NOPERM") {
		select {
		case <-time.After(confirmAgain):
		case <-ctx.Done():
		}
		out, err = confirmScript.Run(ctx, m.c, keys, args...).Int64Slice()
	}
	if err != nil || len(out) != len(numbers) {
		e := m.failed(err, true)
		e.Code = seqpb.Code_CODE_UNKNOWN_RESULT // the numbers are used up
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
	// ErrLost: the server's state of the cutover is missing, or older than the fence.
	ErrLost = errors.New("it has lost writes or is another server, so matching keys are refused: " +
		"import the counters from your database, then run seqctl cutover here --lost")
	// ErrStarting: some nodes may not know of the cutover yet, and still allocate its keys themselves.
	ErrStarting = errors.New("the cutover has not finished starting: run seqctl cutover start again")
)

// Error is why the old server did not answer.
type Error struct {
	Code seqpb.Code
	Err  error
	addr string
}

func (e *Error) Error() string { return fmt.Sprintf("the Redis server at %s: %v", e.addr, e.Err) }
func (e *Error) Unwrap() error { return e.Err }

// SeqCode implements the convention of package status.
func (e *Error) SeqCode() seqpb.Code { return e.Code }

// says reports whether an error of Redis contains one of the words.
func says(err error, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(err.Error(), word) })
}

// failed says what a failure means; counts: the call may have used numbers up.
func (m *Marks) failed(err error, counts bool) *Error {
	e := &Error{Code: seqpb.Code_CODE_UNAVAILABLE, Err: err, addr: m.at.Addr}
	var op *net.OpError
	switch {
	case err == nil:
		e.Err = errors.New("the reply has an unexpected length")
		e.Code = seqpb.Code_CODE_UNKNOWN_RESULT
	case says(err, "STARTING"):
		e.Err = ErrStarting
	case says(err, "READONLY"):
		e.Err = errors.New("it is a read-only replica: run seqctl cutover start with the address of the primary")
	case errors.Is(err, ErrLost), says(err, "LOSTMARKS"):
		e.Err, e.Code = ErrLost, seqpb.Code_CODE_INVALID_ARGUMENT
	case errors.As(err, &op) && op.Op == "dial", errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrClosed):
		// Nothing was carried out.
	case counts:
		e.Err, e.Code = fmt.Errorf("%w: the increment may or may not have been applied", err), seqpb.Code_CODE_UNKNOWN_RESULT
	}
	return e
}
