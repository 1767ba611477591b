package config

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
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
