package redis

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// example is one row of the command tables in COMMANDS.md.
type example struct {
	line        int
	names       []string
	commands    []string
	redis, here []string
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

func examples(t *testing.T) (all []example) {
	b, err := os.ReadFile("COMMANDS.md")
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(string(b), "\n") {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "|"), "|")
		spans := make([][]string, 4)
		for j := range min(len(cells), 4) {
			for _, m := range codeSpan.FindAllStringSubmatch(cells[j], -1) {
				spans[j] = append(spans[j], m[1])
			}
		}
		e := example{line: i + 1, names: spans[0]}
		if len(cells) == 4 {
			if e.commands, e.redis, e.here = spans[1], spans[2], spans[3]; len(e.here) == 0 {
				e.here = e.redis
			}
			if len(e.redis) != len(e.commands) || len(e.here) != len(e.commands) {
				t.Errorf("line %d: %d commands, %d and %d replies", e.line, len(e.commands), len(e.redis), len(e.here))
				continue
			}
		}
		all = append(all, e)
	}
	return all
}

func TestDocsListEveryCommand(t *testing.T) {
	told := map[string]bool{}
	for _, e := range examples(t) {
		for _, name := range e.names {
			told[name] = true
			if commands[name] == nil {
				t.Errorf("line %d: there is no command %s", e.line, name)
			}
		}
	}
	for name := range commands {
		if !told[name] {
			t.Errorf("COMMANDS.md does not tell of %s", name)
		}
	}
}

func TestDocumentedRepliesMatchThisServer(t *testing.T) {
	for _, e := range examples(t) {
		s, _ := start(t, Config{})
		e.try(t, "tcp", s.Addr().String(), e.here)
	}
}

func TestDocumentedRepliesMatchRealRedis(t *testing.T) {
	at := redisServer(t)
	for _, e := range examples(t) {
		c, err := net.Dial("unix", at)
		if err != nil {
			t.Fatal(err)
		}
		if got := reply(t, c, bufio.NewReader(c), "FLUSHALL"); got != "OK" {
			t.Fatal(got)
		}
		c.Close()
		e.try(t, "unix", at, e.redis)
	}
}

func redisServer(t *testing.T) string {
	program, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("redis-server is not on the PATH: Debian's package of that name has it")
	}
	// Use a short directory name, because a socket path is limited to about 100 bytes.
	dir, err := os.MkdirTemp("", "redis")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	at := filepath.Join(dir, "s")
	server := exec.Command(program, "--port", "0", "--unixsocket", at, "--save", "", "--dir", dir)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	testenv.EventuallySucceeds(t, 30*time.Second, func() error {
		c, err := net.Dial("unix", at)
		if err != nil {
			return err
		}
		return c.Close()
	})
	return at
}

func (e example) try(t *testing.T, network, addr string, want []string) {
	t.Helper()
	c, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(30 * time.Second))
	r := bufio.NewReader(c)
	for i, command := range e.commands {
		got := reply(t, c, r, command)
		begin, cut := strings.CutSuffix(want[i], "…")
		if got != want[i] && !(cut && strings.HasPrefix(got, begin)) {
			t.Errorf("COMMANDS.md:%d: %s: %s, want %s", e.line, command, got, want[i])
		}
	}
}

func reply(t *testing.T, c net.Conn, r *bufio.Reader, command string) string {
	words := strings.Fields(command)
	_, _ = io.WriteString(c, arrayOf(words[0], len(words)-1, func(i int) string { return words[i+1] }))
	got, err := readReply(r)
	if errors.Is(err, io.EOF) {
		return "closed"
	}
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// readReply reads a reply and formats it in the notation of COMMANDS.md.
func readReply(r *bufio.Reader) (string, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return "", err
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch kind, rest := line[0], line[1:]; kind {
	case '+', '-', ':':
		return rest, nil
	case '$', '*':
		n, err := strconv.Atoi(rest)
		if n < 0 || err != nil {
			return "nil", err
		}
		if kind == '$' {
			b := make([]byte, n+2)
			_, err := io.ReadFull(r, b)
			return strconv.Quote(string(b[:n])), err
		}
		items := make([]string, n)
		for i := range items {
			if items[i], err = readReply(r); err != nil {
				return "", err
			}
		}
		return "[" + strings.Join(items, ", ") + "]", nil
	}
	return "", fmt.Errorf("reply %q", line)
}
