package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestRestartRefusesABinaryOlderThanTheClusterVersion(t *testing.T) {
	old := filepath.Join(t.TempDir(), "allocsvr")
	const script = "#!/bin/sh\n[ \"$2\" != --check-cluster-version=99 ] || { echo too old for 99 >&2; exit 1; }\n"
	if err := os.WriteFile(old, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	defer func(args []string) { os.Args = args }(os.Args)
	os.Args = []string{old}
	for version, want := range map[uint32]string{0: "<nil>", state.MinVersion: "<nil>", 99: "too old for 99"} {
		r := NewRestarts("arena")
		r.RequireVersion(func() uint32 { return version })
		if _, err := r.Ask(t.Context()); !strings.Contains(fmt.Sprint(err), want) || (len(r.requests) == 1) != (err == nil) {
			t.Errorf("version %d: %v, with %d restarts pending", version, err, len(r.requests))
		}
	}
}

func TestNewBinaryTakesOverOnlyAtAClusterVersionThatItServes(t *testing.T) {
	for version, want := range map[int]string{
		state.MinVersion - 1: "stop the whole cluster, and upgrade all nodes",
		state.MinVersion:     "<nil>",
		state.MaxVersion + 1: "this binary is too old",
	} {
		server := &cobra.Command{SilenceErrors: true, SilenceUsage: true, RunE: func(*cobra.Command, []string) error { return nil }}
		server.Flags().Bool("check-config", false, "")
		server.SetArgs([]string{"--check-restart=arena", fmt.Sprint("--check-cluster-version=", version)})
		err := Restartable(server, func() (string, error) { return "arena", nil }).Execute()
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}
