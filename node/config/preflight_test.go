package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/memory"
)

func TestStandaloneServersRejectTwoListenersOnOnePort(t *testing.T) {
	for addr, c := range map[string]interface {
		Declare(*pflag.FlagSet)
		Preflight(*Keys) error
	}{":7110": &StoreSvr{}, ":7100": &AllocSvr{}} {
		k := NewKeys(pflag.NewFlagSet("", pflag.ContinueOnError), c.Declare)
		if err := k.Load("", func(name string) (string, bool) { return addr, name == "SEQ_HTTP_LISTEN" }); err != nil {
			t.Fatal(err)
		}
		want := "http_listen: port " + addr[1:] + " is also used by rpc_listen (by default)"
		if err := c.Preflight(k); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: %v, want %q", c, err, want)
		}
	}
}

func TestMemorySettingsAboveTheMachinesMemoryCauseWarning(t *testing.T) {
	machineMB := int(memory.MachineBytes() >> 20)
	for _, total := range []int{machineMB, machineMB + 1} {
		store, alloc, combined := &StoreSvr{}, &AllocSvr{}, &Combined{}
		for _, c := range []interface {
			Declare(*pflag.FlagSet)
			Preflight(*Keys) error
		}{store, alloc, combined} {
			k := NewKeys(pflag.NewFlagSet("", pflag.ContinueOnError), c.Declare)
			store.StoreMemoryMB, alloc.ArenaMaxMB = total, total
			combined.Store.StoreMemoryMB, combined.Alloc.ArenaMaxMB = total-100, 100
			_ = c.Preflight(k) // the other settings are incomplete
			warnings := fmt.Sprint(k.Warnings(nil))
			if warned := strings.Contains(warnings, "can run out of memory"); warned != (total > machineMB) {
				t.Errorf("%T with %d of %d MB: warnings %s", c, total, machineMB, warnings)
			}
		}
	}
}
