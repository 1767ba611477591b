package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const messageID = "6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11"

// golden runs each command line against one server, and compares its output with the expected text.
func golden(t *testing.T, server string, cases []struct{ args, want string }) {
	t.Helper()
	for _, c := range cases {
		code, out, errs := ctl(server, strings.Fields(c.args)...)
		for again := 0; again < 5 && (strings.Contains(out, `"in_holes":-1`) || strings.Contains(out, "could not say")); again++ {
			code, out, errs = ctl(server, strings.Fields(c.args)...) // retry, because the gap lookup can time out on a busy machine
		}
		if code != 0 || out != c.want || errs != "" {
			t.Errorf("%s: exit %d, stderr %q\n got: %s\nwant: %s", c.args, code, errs, out, c.want)
		}
	}
}

func TestKeyCommandsPrintTablesByDefault(t *testing.T) {
	server := clienttest.Listen(t, 1).Addrs()[0]
	golden(t, server, []struct{ args, want string }{
		{"alloc 42 7 -n 100", "KEY  FIRST  LAST  COUNT  PREV\n42       1   100    100     0\n7        1   100    100     0\n"},
		{"alloc 9 --request-id " + messageID, "KEY  FIRST  LAST  COUNT  PREV\n9        1     1      1     0\n"},
		{"alloc 9 --request-id " + messageID, "KEY  FIRST  LAST  COUNT  PREV  NOTE\n9        1     1      1     0  replayed\n"},
		{"alloc 19 --request-id order-2026-17", "KEY  FIRST  LAST  COUNT  PREV\n19       1     1      1     0\n"},
		{"alloc 18 19 --request-id a --request-id order-2026-17", "KEY  FIRST  LAST  COUNT  PREV  NOTE\n18       1     1      1     0\n19       1     1      1     0  replayed\n"},
		{"alloc 9 --output json --request-id " + messageID, `{"key":"9","first":1,"count":1,"prev":0,"discontinuity":false,"replayed":true,"window_since":"1970-01-01T00:00:01Z"}` + "\n"},
		{"current 42", "KEY  CURRENT\n42       100\n"},
		{"gaps 42", "key 42 has no gaps\n"},
		{"advance 42 --to 110", "42  raised from 100 to 110\n"},
		{"diff 42=100 42=111", "KEY  LAST  CURRENT  MISSING  NOTE\n42    100      110       10  10 of them in gaps, which may contain issued numbers: the count is not exact\n42    111      110        0  ahead by 1: such numbers were never issued\n"},
		{"gaps 42", "KEY  FROM   TO  CAUSE\n42    101  110  advance\n"},
	})
	if _, out, _ := ctl(server, "--space", "conv", "current", "a\x1b[31m\nb"); !strings.Contains(out, `"a\x1b[31m\nb"`) || strings.Count(out, "\n") != 2 {
		t.Errorf("a name with controls: %q", out)
	}
}

func TestAllocCommandPrintsSkippedRange(t *testing.T) {
	c := clienttest.Listen(t, 1)
	c.Skip(client.UID(42), 10000)
	c.Skip(client.UID(43), 10000)
	golden(t, c.Addrs()[0], []struct{ args, want string }{
		{"alloc 42 --output json", `{"key":"42","first":10001,"count":1,"prev":10000,"discontinuity":true,"replayed":false,"hole":{"from":1,"to":10000}}` + "\n"},
		{"alloc 43", "KEY  FIRST   LAST  COUNT   PREV  NOTE\n43   10001  10001      1  10000  1 to 10000 may never have been issued\n"},
	})
}

func TestSuccessfulKeysArePrintedWhenOthersFail(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := clienttest.Listen(t, 1)
	c.Fail(client.UID(2), client.KindExhausted)
	for _, command := range []string{"alloc", "current"} {
		code, out, errs := ctl(c.Addrs()[0], command, "1", "2", "3", "--output", "json")
		if code != 1 || strings.Count(out, "\n") != 2 || !strings.HasPrefix(out, `{"key":"1"`) || !strings.Contains(out, "\n"+`{"key":"3"`) {
			t.Errorf("%s: exit %d, %s", command, code, out)
		}
		if !strings.HasPrefix(errs, "error: key uid/2: exhausted") || !strings.Contains(errs, "as the test wants") || strings.Count(errs, "\n") != 1 {
			t.Errorf("%s: %q", command, errs)
		}
	}
	if code, out, errs := ctl(c.Addrs()[0], "alloc", "2"); code != 1 || out != "" || !strings.HasPrefix(errs, "error: ") {
		t.Errorf("all bad: %d %q %q", code, out, errs)
	}
}

var usageErrors = []struct {
	args   []string
	says   string
	server bool
}{
	{args: []string{"alloc", "-1"}, says: "a uid is never negative"},
	{args: []string{"alloc", "--", "-1"}, says: `key "-1" is not a uid`},
	{args: []string{"current", "-1"}, says: "a uid is never negative"},
	{args: []string{"alloc", ""}, says: `key "" is empty`},
	{args: []string{"alloc", "1.5"}, says: `key "1.5" is not a uid`},
	{args: []string{"alloc", "abc"}, says: `key "abc" is not a uid`},
	{args: []string{"alloc", "9999999999999999999999"}, says: "is not a uid"},
	{args: []string{"alloc", "4294967296"}, says: "outside [0, 4294967295]", server: true},
	{args: []string{"alloc", "42", "abc"}, says: `key "abc" is not a uid`},
	{args: []string{"alloc", "42", "4294967296"}, says: "outside [0, 4294967295]", server: true},
	{args: []string{"alloc"}, says: "no key given"},
	{args: []string{"alloc", "42", "-n", "0"}, says: `-n "0": want a whole number from 1`},
	{args: []string{"alloc", "42", "-n", "-5"}, says: `-n "-5": want a whole number from 1`},
	{args: []string{"alloc", "42", "-n", "99999999999"}, says: "want a whole number from 1 to 4294967295"},
	{args: []string{"alloc", "42", "-n", "x"}, says: "want a whole number"},
	{args: []string{"alloc", "42", "-n", "2000000"}, says: "want 1 to 1000000", server: true},
	{args: []string{"alloc", "42", "--request-id", strings.Repeat("x", 256)}, says: "want 1 to 255"},
	{args: []string{"alloc", "1", "2", "3", "--request-id", "a", "--request-id", "b"}, says: "2 request IDs for 3 keys"},
	{args: []string{"alloc", "42", "--request-id", ""}, says: "want 1 to 255"},
	{args: []string{"alloc", "42", "--request-id", "00000000-0000-0000-0000-000000000000"}, says: "the nil UUID"},
	{args: []string{"alloc", "42", "--space", "nope"}, says: `there is no space "nope": the cluster has uid, conv`, server: true},
	{args: []string{"alloc", "42", "--space", ""}, says: "--space is empty"},
	{args: []string{"--space", "conv", "alloc", ""}, says: `key "" is empty`},
	{args: []string{"--space", "conv", "alloc", strings.Repeat("a", 129)}, says: "has 129 bytes: at most 128"},
	{args: []string{"--space", "conv", "alloc", "\xff"}, says: "not valid UTF-8"},
	{args: []string{"--space", "conv", "alloc", "-x"}, says: `goes after "--"`},
	{args: []string{"alloc", "42", "--output", "xml"}, says: "want table or json"},
	{args: []string{"alloc", "42", "--timeout", "-1s"}, says: "--timeout -1s: want a positive duration"},
	{args: []string{"alloc", "42", "--timeout", "soon"}, says: `--timeout "soon": want a duration like 5s`},
	{args: []string{"alloc", "42", "--server", "x"}, says: "want HOST:PORT"},
	{args: []string{"alloc", "42", "--server", ","}, says: "--server is empty"},
	{args: []string{"alloc", "42", "--bogus"}, says: "unknown flag: --bogus: see seqctl alloc --help"},
	{args: []string{"diff", "42"}, says: "want KEY=LAST"},
	{args: []string{"diff", "=1"}, says: `key "" is empty`},
	{args: []string{"diff", "42="}, says: "LAST must be a whole number"},
	{args: []string{"diff", "42=-1"}, says: "LAST must be a whole number"},
	{args: []string{"diff", "42=9223372036854775808"}, says: "LAST must be a whole number"},
	{args: []string{"gaps"}, says: "want one key, got 0"},
	{args: []string{"gaps", "1", "2"}, says: "want one key, got 2"},
	{args: []string{"route"}, says: "want one key"},
	{args: []string{"drain"}, says: "want the name of one node"},
	{args: []string{"undrain", ""}, says: "want the name of one node"},
	{args: []string{"nodes", "add-store", "n4"}, says: `--raft ""`},
	{args: []string{"nodes", "add-store", "n4", "--raft", "a:1", "--addr", "b"}, says: `--addr "b"`},
	{args: []string{"nodes", "bogus"}, says: "unknown command"},
	{args: []string{"watch-keys"}, says: "no key given"},
	{args: []string{"watch-keys", "abc"}, says: `key "abc" is not a uid`},
	{args: []string{"watch-keys", "1", "--json=maybe"}, says: "must be true or false"},
	{args: strings.Fields("set create"), says: "want the name of one Set"},
	{args: strings.Fields("set create s2"), says: "--stores is missing"},
	{args: strings.Fields("set create s2 --stores nowhere"), says: "want HOST:PORT"},
	{args: strings.Fields("set retire s2"), says: "pass --yes"},
	{args: strings.Fields("set move --from s1"), says: "--from and --to are needed"},
	{args: strings.Fields("set move --from s1 --to s1 --range 0-1 --yes"), says: "a move needs two Sets"},
	{args: strings.Fields("set move --from s1 --to s2 --yes"), says: "either --range LO-HI or --all"},
	{args: strings.Fields("set move --from s1 --to s2 --all --range 0-1 --yes"), says: "either --range LO-HI or --all"},
	{args: strings.Fields("set move --from s1 --to s2 --range 5-5 --yes"), says: "empty, HI is exclusive", server: true},
	{args: strings.Fields("set move --from s1 --to s2 --range 0-1000"), says: "pass --yes", server: true},
	{args: strings.Fields("set move --from s1 --to s2 --range 0-1 --yes --space nowhere"), says: "there is no space", server: true},
	{args: strings.Fields("set status x"), says: "not a move ID"},
	{args: strings.Fields("set abort"), says: "want the id of one move"},
	{args: strings.Fields("set abort 0 --yes"), says: "not a move ID"},
	{args: []string{"status", "now"}, says: "now"},
	{args: []string{"bogus"}, says: `unknown command "bogus"`},
}

func TestUsageErrorsAreDetectedWithoutServer(t *testing.T) {
	for _, c := range usageErrors {
		want := 2
		if c.server {
			want = 1
		}
		if code, _, errs := ctl("127.0.0.1:1", c.args...); code != want {
			t.Errorf("%q: exit %d, want %d: %s", c.args, code, want, errs)
		}
	}
}

type full struct{ io.Writer }

func (full) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestFailedOutputWriteFailsCommand(t *testing.T) {
	server := clienttest.Listen(t, 1).Addrs()[0]
	for _, format := range []string{"table", "json"} {
		var errs strings.Builder
		code := run([]string{"--server", server, "alloc", "42", "--output", format}, nil, full{}, &errs)
		if code != 1 || !strings.HasPrefix(errs.String(), "error: the output could not be written: no space left") {
			t.Errorf("exit %d %q", code, errs.String())
		}
	}
}

func TestEveryCommandHasHelpWithExamples(t *testing.T) {
	root := rootCommand(app.New(io.Discard, io.Discard))
	commands := root.Commands()
	for _, c := range root.Commands() {
		commands = append(commands, c.Commands()...)
	}
	for _, c := range commands {
		path := strings.Fields(c.CommandPath())[1:]
		code, out, errs := ctl("", append(path, "--help")...)
		if code != 0 || errs != "" || !strings.Contains(out, "Usage:") || !strings.Contains(out, "Examples:") || !strings.Contains(out, "--output") {
			t.Errorf("%s --help: %d %q\n%s", c.CommandPath(), code, errs, out)
		}
	}
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if code, out, _ := ctl("", "completion", shell); code != 0 || !strings.Contains(out, "seqctl") {
			t.Errorf("completion %s: %d", shell, code)
		}
	}
}
