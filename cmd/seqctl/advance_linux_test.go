package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func terminalWith(t *testing.T, line string) *os.File {
	open := func(path string) *os.File {
		f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Skipf("no pseudo-terminal: %v", err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	keyboard := open("/dev/ptmx")
	n, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	terminal := open(fmt.Sprint("/dev/pts/", n))
	fmt.Fprintln(keyboard, line)
	return terminal
}

func TestHugeAdvanceAsksForConfirmation(t *testing.T) {
	testenv.Slow(t)
	const highest, snowflake = "9223372036854775807", "1541815603606036480"
	server := clienttest.Listen(t, 1).Addrs()[0]
	for key, c := range []struct {
		to, answer, want string
		asks             bool
	}{
		{highest, "n", "0", true}, {highest, "y", highest, true}, {highest + " --yes", "n", highest, false},
		{snowflake, "n", "0", true}, {"999999999", "n", "999999999", false},
	} {
		var out strings.Builder
		runUntil(t.Context(), strings.Fields(fmt.Sprintf("--server %s advance %d --to %s", server, key, c.to)), terminalWith(t, c.answer), &out, &out)
		if strings.Contains(out.String(), "[y/N]") != c.asks {
			t.Errorf("%+v: %s", c, &out)
		}
		expectRun(t, server, "", fmt.Sprint("--output json current ", key), 0, `"current":`+c.want+"}")
	}
	expectRun(t, server, "", "advance 9 --to "+highest, 0, "raised") // no prompt without a terminal
}
