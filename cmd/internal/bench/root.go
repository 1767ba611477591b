package bench

import (
	"cmp"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
)

const serverVariable = "SEQ_SERVER"

func rootCommand(stdout, stderr io.Writer) *cobra.Command {
	var c config
	root := &cobra.Command{
		Use:   "seqbench",
		Short: "Measure how fast numbers are issued, and check each of them",
		Long: `Measure how fast numbers are issued, and check each of them.

A run takes real numbers, which cannot be given back. On a cluster that serves an
application, add a space for the test, and pass it as --space. If any of the counters has
issued numbers already, seqbench asks on a terminal, and otherwise warns. With --no-verify
it looks at only 1,000 of them.

Targets:
  native  the Go SDK: it follows the owners of keys, and retries
  grpc    the SDK's transport without the SDK: one plain request per call over one
          connection, to the node at --server, with keys that this node owns
  redis   INCR, to any server that speaks the Redis protocol
  inproc  a cluster in this process, called without a network
  http    POST /v1/alloc, with one connection per caller

Modes:
  single     one key per call, each call a request of its own
  batch      --batch keys per call: AllocMany, one request, or a pipeline
  coalesced  one key per call; concurrent calls share requests (native: the SDK's
             coalescing; redis: go-redis' automatic pipelining)

The chat workload sends messages to named conversations: 93 % by a Zipf distribution,
5 % uniformly (new or returning conversations), and 2 % to groups of 20 inboxes. Each
has a request ID, except over the Redis protocol. Calls are coalesced where possible.

Latency is per call. Verification reads the counters first, and no other client may use
them during the run. Ctrl-C ends the run and reports the results so far.
Exit status: 0 done, 1 failed or wrong numbers seen, 2 wrong usage.`,
		Example: `  seqbench --target native --mode coalesced --callers 64
  seqbench --workload chat --callers 64
  seqbench --mode coalesced --callers 256 --clients 200 --touch   # 200 application servers
  seqbench --target native --mode batch --batch 1000 --callers 2 --touch
  seqbench --target redis --server 127.0.0.1:7379 --callers 64 --output json   # the Redis port of seqsvr dev
  seqbench --target redis --server 127.0.0.1:6379 --callers 64                 # a redis-server
  seqbench --target native --mode coalesced --rate 5000 --histogram fixed.hgrm
  seqbench --target inproc --callers 1 --touch --no-verify`,
		Version: buildinfo.Get().String(),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.serverGiven = cmd.Flags().Changed("server")
			c.batchGiven = cmd.Flags().Changed("batch")
			if err := c.applyWorkload(cmd.Flags()); err != nil {
				return err
			}
			if err := c.check(); err != nil {
				return err
			}
			// With stderr redirected, the operator would not see the question that the run waits for.
			if cli.IsTerminal(cmd.InOrStdin()) && cli.IsTerminal(stderr) {
				c.confirm = func(what string) error { return cli.Confirm(cmd.InOrStdin(), stderr, false, what) }
			}
			var err error
			if c.token, err = cli.Token(c.tokenFile); err != nil {
				return err
			}
			return bench(access.WithToken(cmd.Context(), c.token), &c, openTarget, stdout, stderr)
		},
	}
	fs := root.Flags()
	fs.StringVar(&c.target, "target", "native", "native, grpc, redis, inproc or http")
	fs.StringVar(&c.server, "server", "", "HOST:PORT[,HOST:PORT…] of the target (default "+defaultServer+" or "+serverVariable+"; redis: "+defaultRedis+"; http: "+defaultHTTP+")")
	fs.StringVar(&c.tokenFile, "token-file", "", "file with the token to log in with (or the token itself in "+cli.TokenVariable+")")
	c.files.Declare(fs)
	fs.StringVar(&c.workload, "workload", workloadPlain, "plain, or chat, which changes the defaults of --space, --dist and --mode")
	fs.StringVar(&c.mode, "mode", "single", "single, batch or coalesced")
	fs.IntVar(&c.callers, "callers", 50, "number of concurrent callers")
	fs.IntVar(&c.clients, "clients", 1, "number of SDK clients that the callers are spread over, with --target native")
	fs.IntVar(&c.batch, "batch", 100, "keys per call in batch mode")
	fs.IntVar(&c.keys, "keys", 1_000_000, "how many keys are used")
	fs.Uint64Var(&c.spread, "spread", 1, "scatter the keys: use a random one of every so many")
	fs.Uint64Var(&c.firstKey, "first-key", 1, "the first of the keys; the others follow it; outside the space uid, key N is the name bench-N")
	fs.StringVar(&c.dist, "dist", "uniform", "how keys are chosen: uniform, zipf (exponent 1.1), or unique (no key twice until a caller has used its share of --keys)")
	fs.DurationVar(&c.duration, "duration", 10*time.Second, "how long to measure")
	fs.DurationVar(&c.warmup, "warmup", 2*time.Second, "unmeasured warm-up time")
	fs.BoolVar(&c.touch, "touch", false, "allocate a number of each key first, so that none is cold")
	fs.Float64Var(&c.rate, "rate", 0, "total allocations per second, sent on a fixed schedule; 0 for unlimited")
	fs.StringVar(&c.histogram, "histogram", "", "file for the HdrHistogram percentiles, in µs")
	fs.StringVar(&c.seconds, "seconds", "", "file for one line per second: end time in Unix ms, allocations, cumulative errors, and p50, p99 and p99.9 in µs")
	fs.StringVar(&c.space, "space", client.DefaultSpace, "space of the keys; keys in spaces other than "+client.DefaultSpace+" are names")
	fs.IntVar(&c.db, "db", 0, "database to SELECT, with --target redis")
	fs.BoolVar(&c.noVerify, "no-verify", false, "do not check the numbers")
	fs.BoolVar(&c.yes, "yes", false, "take numbers from counters that are in use, without being asked")
	fs.Uint64Var(&c.seed, "seed", 1, "random seed for choosing keys")
	fs.DurationVar(&c.timeout, "timeout", 5*time.Second, "how long a call may take")
	fs.StringVar(&c.output, "output", "table", "table or json")
	for flag, values := range map[string][]string{"target": targetNames, "workload": workloadNames, "mode": modeNames, "dist": distNames, "output": outputNames} {
		_ = root.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	}
	root.SetFlagErrorFunc(flagError)
	return root
}

// flagError rewrites pflag's errors, which name Go functions, to state the expected value.
func flagError(c *cobra.Command, err error) error {
	if value, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		f := value.GetFlag()
		want := map[string]string{"duration": "a duration like 5s or 300ms", "bool": "true or false", "float64": "a number"}[f.Value.Type()]
		return cli.Usagef("--%s %q: want %s", f.Name, value.GetValue(), cmp.Or(want, "a whole number"))
	}
	return cli.Usagef("%w: see %s --help", err, c.CommandPath())
}
