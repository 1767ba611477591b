package dispatch

import (
	"cmp"
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Protocol is how a request arrived.
type Protocol uint8

// A client can use any of the following protocols.
const (
	Frames Protocol = iota
	GRPC
	HTTP
	Redis
)

var protocols = [...]struct {
	name string
	// forwards is true if the node forwards requests for keys that another node owns.
	forwards bool
	// servesCutover is true if requests for keys that are being migrated from Redis go to
	// Config.Cutover instead of being rejected.
	servesCutover bool
	// sizeLimited is true if requests are limited by their size in bytes, so that Config.MaxKeys
	// does not apply.
	sizeLimited bool
}{
	Frames: {name: "frames"},
	GRPC:   {name: "grpc", forwards: true},
	HTTP:   {name: "http", forwards: true, sizeLimited: true},
	Redis:  {name: "redis", forwards: true, servesCutover: true},
}

func (p Protocol) String() string { return protocols[p].name }

// Local runs operations on this node. A method that returns an error must change nothing. A method
// may leave a key unanswered if it would block and Request.CanWait is false, or if another node
// owns the key and Request.Forwards is true.
type Local interface {
	Spaces(*Request) ([]terms.Space, error)
	Alloc(*Request) error
	Current(*Request) error
	Advance(*Request) error
	Gaps(*Request) error
	Watch(keys []terms.Key, intervalMs uint32, to keywatch.Subscriber) error
}

// Remote runs operations on the nodes that own the keys. Each method either stores a result or
// error in every Item, or fails as a whole. Items with the same key run in order.
type Remote interface {
	Spaces(context.Context) ([]terms.Space, error)
	Alloc(context.Context, []*Item) error
	Current(context.Context, []*Item) error
	Advance(context.Context, []*Item) error
	Gaps(context.Context, []*Item) error
	// Watch passes key changes to the callback until ctx ends. It merges changes that queue up.
	Watch(ctx context.Context, items []Item, report func(*seqpb.KeyValues)) error
}

// Config configures a Pipeline.
type Config struct {
	// Local serves the keys that this node owns. If it is nil, all requests go to other nodes.
	Local Local
	// Routes is needed only by the Seq service.
	Routes Routes
	// Remote forwards gRPC and HTTP requests to the nodes that own their keys.
	Remote Remote
	// Cutover forwards Redis commands to the nodes that own their keys. It also serves all keys
	// that are being migrated from Redis, even those that this node owns.
	Cutover Remote
	// Guard supplies the cutover in progress. It may be nil.
	Guard *access.Guard
	// Ready returns why the node cannot serve, or nil. A watch ends if the node stays unready. The
	// field may be nil.
	Ready func() error
	// Provisional reports whether the node's cluster may be an empty, closed one in the place of the real cluster. The
	// field may be nil.
	Provisional func() bool
	// ReachLeader succeeds if the leader of this node's own Set answers and has a quorum. It must not
	// wait behind the reads of callers. The field may be nil.
	ReachLeader func(context.Context) error
	// LeaderFor returns how long the node has been connected to the current leader of its Set, or 0 if it
	// has none. The field may be nil.
	LeaderFor func() time.Duration
	// Audit receives large and refused advances. It must not block, and may be nil.
	Audit func(Jump)
	// Metrics may be nil, in which case nothing is recorded.
	Metrics *Metrics
	// MaxKeys limits the keys of a request, and MaxCount the numbers for one key.
	MaxKeys  int
	MaxCount uint32
	// MaxKeysInFlight limits the keys that each class of requests holds; see inflight.go. Zero selects
	// DefaultMaxKeysInFlight.
	MaxKeysInFlight int
	// Admission is shared by the pipelines and ports of a node. If it is nil, the pipeline has its own.
	Admission *admission.Node
	// WatchLimits is shared by the pipelines of a node. If it is nil, the smallest limits apply.
	WatchLimits *keywatch.Limits
	// WatchHandover tells watches that the node is about to stop. It may be nil.
	WatchHandover *keywatch.Handover
	// MaxWait is the default timeout of a request.
	MaxWait time.Duration
}

// Pipeline serves the requests of one node.
type Pipeline struct {
	cfg      Config
	inFlight *inFlight
	// These serve all watches together.
	readiness, localReadiness, contact condition
}

// New returns a Pipeline. It starts no goroutine.
func New(cfg Config) *Pipeline {
	cfg.MaxKeysInFlight = cmp.Or(cfg.MaxKeysInFlight, DefaultMaxKeysInFlight)
	p := &Pipeline{cfg: cfg, inFlight: new(inFlight)}
	if cfg.Admission == nil {
		p.cfg.Admission = admission.NewNode(func() {})
	}
	if cfg.WatchLimits == nil {
		p.cfg.WatchLimits = keywatch.NewLimits(cfg.MaxKeys, cfg.MaxKeys)
	}
	if cfg.WatchHandover == nil {
		p.cfg.WatchHandover = keywatch.NewHandover()
	}
	if cfg.Metrics != nil {
		cfg.Metrics.pipeline.Store(p)
	}
	return p
}

// Metrics returns Config.Metrics.
func (p *Pipeline) Metrics() *Metrics { return p.cfg.Metrics }

// Timeout returns how long a request may wait, up to limit, given the caller's timeout in
// milliseconds (0 for none). The result is slightly below the caller's timeout, so that the caller
// still receives the reason for a failure.
func Timeout(callerMs uint32, limit time.Duration) time.Duration {
	if callerMs == 0 {
		return limit
	}
	d := time.Duration(callerMs) * time.Millisecond
	return min(d-min(d/10, 50*time.Millisecond), limit)
}
