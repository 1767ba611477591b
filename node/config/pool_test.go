package config

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestMemberTakesItsNameAndAddressFromItsMachine(t *testing.T) {
	machine, err := os.Hostname()
	testenv.Must(t, err)
	machine, _, _ = strings.Cut(strings.ToLower(machine), ".")
	const pool = "--pool seq.test "
	for flags, want := range map[string]string{
		pool + "--pool-domain m.test":                                  fmt.Sprintf("%s@seq.test %[1]s.m.test:7100 %[1]s.m.test:7180 /tls/pool.key", machine),
		pool + "--pool-domain m.test --node a@seq.test":                "a@seq.test a.m.test:7100",
		pool + "--pool-domain chat.pod --node a --pool-host 10.0.0.5":  "a@seq.test 10-0-0-5.chat.pod:7100",
		pool + "--pool-domain chat.pod --node a --pool-host fd00::5":   "a@seq.test fd00--5.chat.pod:7100",
		pool + "--node a --pool-host fd00::5":                          "a@seq.test [fd00::5]:7100",
		pool + "--node a --pool-domain m.test --rpc-advertise nat:900": "a@seq.test nat:900 a.m.test:7180",
		pool + "--node a@other.test":                                   "only letters",
		pool + "--pool-domain *.m.test":                                "not a host name",
		"--pool seq.test:7100":                                         "not a host name",
		"--node a@seq.test":                                            "only letters",
		"--node a --pool-domain m.test":                                "must be given with pool_domain",
	} {
		var c AllocSvr
		fs := pflag.NewFlagSet("", pflag.ContinueOnError)
		k := NewKeys(fs, c.Declare)
		testenv.Must(t, fs.Parse(strings.Fields("--stores st:7110 --rpc-listen :7100 --http-listen :7180 --tls-dir /tls "+flags)))
		testenv.Must(t, k.Load("", func(string) (string, bool) { return "", false }))
		err := c.Check(k)
		got := fmt.Sprintln(c.Node, c.RPCAdvertise, c.HTTPAdvertise, c.Security.Files.Key)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", flags, got, want)
		}
	}
}
