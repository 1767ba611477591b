package config

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/seqsvr/seqsvr/internal/logs"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
)

// These are the default names of a cluster and of its first Set.
const (
	DefaultCluster = "seqsvr"
	DefaultSet     = "s1"
)

const stopTimeoutMin = 100 * time.Millisecond

// Log holds a server's logging settings.
type Log struct{ Level, Format string }

func (l *Log) declare(fs *pflag.FlagSet) {
	fs.StringVar(&l.Level, "log-level", "info", "minimum log level: debug, info, warn, error")
	fs.StringVar(&l.Format, "log-format", "console", "console or json")
}

func (l *Log) check(k *Keys) (problems []error) {
	if _, err := zapcore.ParseLevel(l.Level); err != nil {
		problems = append(problems, k.Problem("log-level", "%q: want debug, info, warn or error", l.Level))
	}
	if l.Format != "console" && l.Format != "json" {
		problems = append(problems, k.Problem("log-format", "%q: want console or json", l.Format))
	}
	return problems
}

// Logger returns a logger that writes to stderr, and counts the warnings and errors that repeat. The
// settings must have been validated.
func (l *Log) Logger() (*zap.Logger, error) {
	level, err := zapcore.ParseLevel(l.Level)
	if err != nil {
		return nil, err
	}
	c := zap.NewProductionConfig()
	c.Level = zap.NewAtomicLevelAt(level)
	c.Sampling = nil
	c.DisableStacktrace = true
	c.DisableCaller = true
	c.EncoderConfig.EncodeTime = zapcore.ISO8601TimeEncoder
	if l.Format == "console" {
		c.Encoding = "console"
		c.EncoderConfig.EncodeLevel = zapcore.CapitalLevelEncoder
	}
	return c.Build(zap.WrapCore(logs.FoldRepeats))
}

type endpoint struct {
	flag              string // flag prefix: "rpc" declares --rpc-listen and --rpc-advertise
	listen, advertise *string
	def, what         string
	optional          bool // an empty listen address disables the port
	fixedPort         bool
}

func (e endpoint) declare(fs *pflag.FlagSet) {
	fs.StringVar(e.listen, e.flag+"-listen", e.def, e.what)
	fs.StringVar(e.advertise, e.flag+"-advertise", "", fmt.Sprintf("HOST:PORT by which others reach it (default: %s_listen)", e.flag))
}

// check validates the endpoint, and defaults the advertised address to the listen address.
func (e endpoint) check(k *Keys) (problems []error) {
	flag := e.flag + "-listen"
	if *e.listen == "" {
		if !e.optional {
			return []error{k.Problem(flag, "must be given")}
		}
		*e.advertise = ""
		return nil
	}
	host, port, err := address(*e.listen)
	if err != nil {
		return []error{k.Problem(flag, "%v", err)}
	}
	if port == 0 && e.fixedPort {
		problems = append(problems, k.Problem(flag, "%q has no port: it must stay the same over restarts", *e.listen))
	}
	if *e.advertise == "" {
		if wildcard(host) {
			return append(problems, k.Problem(e.flag+"-advertise", "%s is %q, a wildcard: set the host by which others reach this node", fileKey(flag), *e.listen))
		}
		*e.advertise = *e.listen
	} else if err := advertised(*e.advertise); err != nil {
		problems = append(problems, k.Problem(e.flag+"-advertise", "%v", err))
	}
	return problems
}

func declareMaxMessageBytes(fs *pflag.FlagSet, n *int) {
	fs.IntVar(n, "max-message-bytes", rpc.DefaultMaxMessageBytes, "maximum size of a received message")
}

func checkMaxMessageBytes(k *Keys, n int) error {
	if n < 64<<10 || n > 64<<20 {
		return k.Problem("max-message-bytes", "%d is outside [64 KB, 64 MB]", n)
	}
	return nil
}

func atLeast(k *Keys, flag string, d, least time.Duration) error {
	if d < least {
		return k.Problem(flag, "%v is below the minimum of %v", d, least)
	}
	return nil
}

func atLeastOne[T int | uint64](k *Keys, flag string, n T) error {
	if n < 1 {
		return k.Problem(flag, "must be at least 1")
	}
	return nil
}
