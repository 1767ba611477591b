package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRestartRefusesABinaryOlderThanTheClusterVersion(t *testing.T) {
	old := filepath.Join(t.TempDir(), "allocsvr")
	const script = "#!/bin/sh\n[ $# = 1 ] || { echo \"error: unknown flag: ${2%=*}\" >&2; exit 2; }\n"
	if err := os.WriteFile(old, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	defer func(args []string) { os.Args = args }(os.Args)
	os.Args = []string{old}
	for version, want := range map[uint32]string{1: "<nil>", 2: "too old for cluster version 2"} {
		r := NewRestarts("arena")
		r.RequireVersion(func() uint32 { return version })
		if _, err := r.Ask(t.Context()); !strings.Contains(fmt.Sprint(err), want) || (len(r.requests) == 1) != (err == nil) {
			t.Errorf("version %d: %v, with %d restarts pending", version, err, len(r.requests))
		}
	}
}
