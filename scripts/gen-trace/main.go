// Command gen-trace writes internal/testkit/testdata/chat-trace.txt.gz, a synthetic day of chat traffic.
// The output is deterministic for given flags, and a test checks that the committed trace matches
// it.
//
//	go run ./scripts/gen-trace
package main

import (
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/seqsvr/seqsvr/internal/testkit/testdata"
)

func main() {
	p := defaults()
	out := flag.String("out", "internal/testkit/testdata/chat-trace.txt.gz", "file to write")
	flag.Uint64Var(&p.seed, "seed", p.seed, "seed")
	flag.IntVar(&p.conversations, "conversations", p.conversations, "how many conversations")
	flag.IntVar(&p.messages, "messages", p.messages, "how many different messages")
	flag.Parse()
	if err := run(p, *out); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(p params, out string) (err error) {
	if p.conversations < 1 || p.messages < p.conversations {
		return fmt.Errorf("%d messages in %d conversations: each conversation needs at least one message", p.messages, p.conversations)
	}
	t := generate(p)
	f, err := os.Create(out)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	z, err := gzip.NewWriterLevel(f, gzip.BestCompression)
	if err != nil {
		return err
	}
	if err := testdata.WriteTrace(z, t); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	fmt.Printf("%s: %d conversations, %d messages, %d sends\n", out, len(t.Conversations), t.Messages, len(t.Sends))
	return nil
}
