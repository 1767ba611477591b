package bench

import (
	"cmp"
	"crypto/tls"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

const (
	defaultServer = "127.0.0.1:7100"
	defaultRedis  = "127.0.0.1:6379"
)

const (
	targetNative = "native"
	targetGRPC   = "grpc"
	targetRedis  = "redis"
	targetHTTP   = "http"
	targetInproc = "inproc"

	modeSingle    = "single"
	modeBatch     = "batch"
	modeCoalesced = "coalesced"

	distUniform = "uniform"
	distZipf    = "zipf"
	distUnique  = "unique"
)

var (
	targetNames = []string{targetNative, targetGRPC, targetRedis, targetInproc, targetHTTP}
	modeNames   = []string{modeSingle, modeBatch, modeCoalesced}
	distNames   = []string{distUniform, distZipf, distUnique}
	outputNames = []string{"table", "json"}
)

// Limits that bound memory use and the number of goroutines.
const (
	callersMax = 10_000
	// batchMax is the most keys that a server accepts in one request.
	batchMax = 10_000
	// keysMax limits --keys. With verification, which needs 32 bytes per key, the limit is
	// keysVerifiedMax.
	keysMax         = 1 << 30
	keysVerifiedMax = 1 << 24
)

// For the in-process target, only one in every sampleEvery calls is timed, because timing a call
// costs more than the call itself.
const sampleEvery = 64

type config struct {
	target, server, workload, mode, dist, space, histogram, seconds, output string

	clients                   int
	callers, batch, keys, db  int
	firstKey, spread, seed    uint64
	duration, warmup, timeout time.Duration
	// rate is in allocations per second; 0 means unlimited.
	rate            float64
	touch, noVerify bool
	yes             bool
	// confirm asks the operator whether to go ahead. It is nil if there is no terminal to ask on.
	confirm func(what string) error

	serverGiven, batchGiven bool
	tokenFile, token        string
	servers                 []string
	files                   cli.TLS
	tls                     *tls.Config
}

func (c *config) check() error {
	for _, f := range []struct {
		flag, value string
		want        []string
	}{{"target", c.target, targetNames}, {"mode", c.mode, modeNames}, {"dist", c.dist, distNames}, {"output", c.output, outputNames}} {
		if !slices.Contains(f.want, f.value) {
			return cli.Usagef("--%s %q: want one of %s", f.flag, f.value, strings.Join(f.want, ", "))
		}
	}
	for _, f := range []struct {
		flag       string
		value, max int
	}{{"callers", c.callers, callersMax}, {"batch", c.batch, batchMax}, {"keys", c.keys, keysMax}} {
		if f.value < 1 || f.value > f.max {
			return cli.Usagef("--%s %d: want 1 to %d", f.flag, f.value, f.max)
		}
	}
	switch {
	case c.mode == modeCoalesced && c.target != targetNative && c.target != targetRedis:
		return cli.Usagef("--mode coalesced: --target %s sends each call by itself: use native or redis", c.target)
	case c.clients < 1 || c.clients > c.callers:
		return cli.Usagef("--clients %d: want 1 to --callers, which is %d", c.clients, c.callers)
	case c.clients > 1 && c.target != targetNative:
		return cli.Usagef("--clients is for --target native: with --mode single, redis and http have a connection per caller")
	case c.batchGiven && c.mode != modeBatch:
		return cli.Usagef("--batch is for --mode batch: add it, or leave --batch out")
	case !c.noVerify && c.keys > keysVerifiedMax:
		return cli.Usagef("--keys %d: at most %d can be verified: add --no-verify", c.keys, keysVerifiedMax)
	case c.firstKey > math.MaxInt64:
		return cli.Usagef("--first-key %d: want at most %d", c.firstKey, math.MaxInt64)
	case c.spread > math.MaxInt64/uint64(c.keys):
		return cli.Usagef("--spread %d: want at most %d for %d keys", c.spread, math.MaxInt64/uint64(c.keys), c.keys)
	case c.duration <= 0:
		return cli.Usagef("--duration %v: want a positive duration, like 10s", c.duration)
	case c.warmup < 0:
		return cli.Usagef("--warmup %v: want zero or a positive duration, like 2s", c.warmup)
	case c.timeout <= 0:
		return cli.Usagef("--timeout %v: want a positive duration, like 5s", c.timeout)
	case c.rate < 0 || math.IsNaN(c.rate) || math.IsInf(c.rate, 0):
		return cli.Usagef("--rate %v: want allocations per second, or 0 for unlimited", c.rate)
	case c.db < 0 || c.db > 0 && c.target != targetRedis:
		return cli.Usagef("--db %d: want a non-negative database number, with --target redis", c.db)
	case c.space == "":
		return cli.Usagef("--space is empty: want the name of a space, like uid or conv")
	}
	if c.mode != modeBatch {
		c.batch = 1
	}
	var err error
	if c.tls, err = c.files.Config(); err != nil {
		return err
	}
	return c.checkServers()
}

func (c *config) checkServers() error {
	if c.target == targetInproc {
		if c.serverGiven {
			return cli.Usagef("--server: --target inproc has its own cluster: leave it out")
		}
		return nil
	}
	if !c.serverGiven {
		c.server = defaultRedis
		if c.target == targetHTTP {
			c.server = defaultHTTP
		} else if c.target != targetRedis {
			c.server = cmp.Or(cli.Getenv(serverVariable), defaultServer)
		}
	}
	c.servers = nil
	for s := range strings.SplitSeq(c.server, ",") {
		s = strings.TrimSpace(s)
		if _, port, err := net.SplitHostPort(s); err != nil || port == "" {
			return cli.Usagef("--server %q: want HOST:PORT[,HOST:PORT…]", s)
		}
		c.servers = append(c.servers, s)
	}
	if len(c.servers) > 1 && c.target != targetNative {
		return cli.Usagef("--server %s: --target %s calls one server: name one", c.server, c.target)
	}
	return nil
}

func (c *config) sampling() int {
	if c.target == targetInproc && c.mode == modeSingle && c.rate == 0 {
		return sampleEvery
	}
	return 1
}
