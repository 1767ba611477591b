package node

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// offerTimeout limits one offer, and so the time by which it can delay the node's readiness.
const offerTimeout = 3 * time.Second

// offerPoll is the delay between checks. The node waits for a new space, which causes no signal, or for the
// other nodes to get the same setting.
var offerPoll = backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}

// redisOffer asks the directory to store what the cluster lacks of this node's redis_databases. It logs the
// databases that the node refuses because of that setting.
type redisOffer struct {
	node    *Alloc
	setting rediskey.Databases
	log     *zap.Logger
	// made is set once an offer has been answered or has failed.
	made atomic.Bool
	stop func()
}

func startRedisOffer(node *Alloc, setting rediskey.Databases, log *zap.Logger) *redisOffer {
	o := &redisOffer{node: node, setting: setting, log: log}
	o.stop = notify.Background(context.Background(), func(ctx context.Context) {
		logged := map[int]string{}
		for polls := 0; notify.Pause(ctx, offerPoll.Delay(polls)); polls++ {
			if o.isDue() {
				o.offer(ctx)
			}
			o.logRefusals(logged)
		}
	})
	return o
}

func (o *redisOffer) stored() rediskey.Databases {
	stored, _ := rediskey.ParseStored(o.node.Guard().RedisDatabases()) // The leader stores only what Databases.String has written.
	return stored
}

func (o *redisOffer) isDue() bool {
	if o.node.Server.Ready() != nil {
		return false
	}
	stored := o.stored()
	return stored == nil || len(stored.Lacks(o.setting, o.node.spaces())) > 0
}

func (o *redisOffer) offer(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()
	// The directory reads the setting from this node's heartbeats. After a failure, the offer is still due.
	_, _ = o.node.admin.RedisMap(ctx, &seqpb.RedisMapRequest{})
	o.made.Store(true)
}

// logRefusals logs each refusal when it begins. The map has those of the previous call.
func (o *redisOffer) logRefusals(logged map[int]string) {
	if o.node.Ready() != nil {
		return
	}
	node := rediskey.Node{Cluster: o.stored(), Setting: o.setting}
	for n := range o.setting {
		if _, err := node.Select(n, o.node.spaces()); err == nil {
			delete(logged, n)
		} else if logged[n] != err.Error() {
			logged[n] = err.Error()
			o.log.Error("the Redis port refuses a database", zap.Int("database", n), zap.Error(err))
		}
	}
}

// Ready returns an error while the node refuses a database only because it has not offered it yet.
func (o *redisOffer) Ready() error {
	if o != nil && !o.made.Load() && o.stored() != nil && o.isDue() {
		return errors.New("the cluster has not stored this node's redis_databases yet")
	}
	return nil
}

// Close stops the offers.
func (o *redisOffer) Close() {
	if o != nil {
		o.stop()
	}
}
