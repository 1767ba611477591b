package main

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Only lower bounds are checked, so a busy machine cannot fail these tests.
const testDelay = 100 * time.Millisecond

func TestSyncsOfStartedCommandsAreDelayed(t *testing.T) {
	start, err := delaySyncs(testDelay)
	if err != nil {
		t.Fatal(err)
	}
	for _, sync := range []string{"conv=fsync", "conv=fdatasync"} {
		cmd := exec.Command("dd", "if=/dev/zero", "count=1", "of="+filepath.Join(t.TempDir(), "file"), sync)
		began := time.Now()
		if err := start(cmd); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil || time.Since(began) < testDelay {
			t.Errorf("%s: %v after %v", sync, err, time.Since(began))
		}
	}
}

func TestLoopbackIsDelayed(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	if os.Getenv(inNamespace) == "" {
		if out, err := inOwnNetwork(t.Context(), "-test.run", t.Name()).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	if err := delayLoopback(testDelay); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		if conn, err := listener.Accept(); err == nil {
			io.Copy(conn, conn)
		}
	}()
	conn, err := net.DialTimeout("tcp", listener.Addr().String(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	conn.Write([]byte{1})
	if _, err := conn.Read(make([]byte, 1)); err != nil || time.Since(began) < testDelay {
		t.Errorf("%v after %v", err, time.Since(began))
	}
}
