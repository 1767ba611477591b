package main

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

func expect(t *testing.T, code int, line string, want ...string) {
	t.Helper()
	var out bytes.Buffer
	root := rootCommand()
	root.SetOut(&out)
	root.SetErr(&out)
	if got := cli.Run(t.Context(), root, strings.Fields(line), &out); got != code {
		t.Errorf("%s: exit status %d, want %d:\n%s", line, got, code, &out)
	}
	for _, w := range want {
		if strings.Count(out.String(), w) != 1 {
			t.Errorf("%s: want %q once in:\n%s", line, w, &out)
		}
	}
}

func TestGeneratedConfigurationCanBeMovedAndReusedByOtherNodes(t *testing.T) {
	t.Chdir(t.TempDir())
	const initLine = "init --nodes null=seq-0.invalid,n2=seq-1.invalid,n3=[2001:db8::3]:8100 --out c --data a#b:'c"
	expect(t, 0, initLine, "seqsvr run --config c/n2/seqsvr.yaml")
	expect(t, 1, initLine, "already exists")
	if info, err := os.Stat("c/n2/n2.key"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file: %v, %v", info, err)
	}
	noError(t, os.Rename("c/null", "moved"))
	expect(t, 0, "run --check-config --config moved/seqsvr.yaml", "/moved/a#b:'c/null", "/moved/null.key", "raft_listen: :7120")
	expect(t, 0, "run --check-config --config c/n3/seqsvr.yaml", "raft_listen: :8120", "redis: :8379")
	expect(t, 0, "init --nodes n4=seq-3.invalid --join seq-0.invalid --out c")
	expect(t, 0, "run --check-config --config c/n4/seqsvr.yaml --tls-ca moved/ca.crt --data d --backup-dir b", "join: [seq-0.invalid]")

	t.Setenv("SEQ_CONFIG", "moved/seqsvr.yaml")
	t.Setenv("SEQ_NODE", "n2")
	t.Setenv("SEQ_ADVERTISE_HOST", "")
	t.Setenv("SEQ_LEASE_TLL", "5s")
	t.Setenv("SEQ_PORT", "tcp://10.0.0.1:7100")
	expect(t, 0, "run --check-config --tls-dir c/n2", "advertise_host: seq-1.invalid", "is not a setting", "did you mean SEQ_LEASE_TTL?")
}

func TestJoiningNodesInheritOptionsOfInitialClusterSetup(t *testing.T) {
	t.Chdir(t.TempDir())
	expect(t, 0, "init --nodes n1=seq-0.invalid --hosts lb.invalid --data disk --spaces uid:uid,chat:name:exact --backup-url s3://backups/chat --out c", "user add app")
	expect(t, 0, "init --nodes n2=seq-1.invalid --join seq-0.invalid --out c")
	expect(t, 0, "run --check-config --config c/n2/seqsvr.yaml", "/disk/n2", "chat:name:exact", "s3://backups/chat")
	expect(t, 0, "init --nodes m1=seq-5.invalid --set s2 --out c")
	expect(t, 0, "run --check-config --config c/m1/seqsvr.yaml", "s3://backups/chat")
	expect(t, 2, "init --nodes m2=seq-6.invalid --set s3 --backup-url s3://localhost:9000/chat --out c", "after a question mark")
	expect(t, 2, "init --nodes n3=seq-2.invalid --join seq-0.invalid --spaces uid:uid --out c", "only to a new cluster")
	pair, err := tls.LoadX509KeyPair("c/n2/n2.crt", "c/n2/n2.key")
	noError(t, err)
	noError(t, pair.Leaf.VerifyHostname("lb.invalid"))

	var steps strings.Builder
	(&initPlan{join: []string{"h"}}).printNextSteps(&steps)
	if strings.Contains(steps.String(), "app.env") {
		t.Errorf("the steps for a joining node overwrite the application's token:\n%s", &steps)
	}
}

func TestEveryStoreGetsTheIDOfItsCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	idIn := func(file string) string {
		text, err := os.ReadFile(file)
		noError(t, err)
		return regexp.MustCompile(`(?m)^cluster_id: .*`).FindString(string(text))
	}
	expect(t, 0, "init --stores st1=h1 --allocs a1=h1 --out c")
	expect(t, 0, "init --stores st2=h2 --join h1 --out c")
	expect(t, 0, "init --nodes m1=h3 --set s2 --out c")
	expect(t, 0, "init --nodes n1=h1 --out other")
	id := idIn("c/st1/storesvr.yaml")
	if id == "" || idIn("c/st2/storesvr.yaml") != id || idIn("c/m1/seqsvr.yaml") != id || idIn("other/n1/seqsvr.yaml") == id {
		t.Errorf("want %q in all folders of the first cluster, and only there", id)
	}

	// An earlier release saved no ID, and its cluster has a random one.
	noError(t, os.WriteFile("c/ca/init.json", []byte(`{"data":"/var/lib/seqsvr","hosts":null}`), 0o644))
	expect(t, 0, "init --stores st3=h4 --join h1 --out c")
	expect(t, 0, "init --nodes k1=h5 --set s3 --out c")
	if got := idIn("c/st3/storesvr.yaml") + idIn("c/k1/seqsvr.yaml"); got != "" {
		t.Errorf("the folders have %s", got)
	}
}

func TestInitChatSetsUpConversationsAndInboxes(t *testing.T) {
	t.Chdir(t.TempDir())
	expect(t, 0, "init --chat --nodes n1=seq-0.invalid --out c")
	expect(t, 2, "init --chat --nodes n2=seq-1.invalid --join seq-0.invalid --out c", "only to a new cluster")
	expect(t, 2, "init --chat --spaces uid:uid --nodes n1=seq-0.invalid --out d", "cannot be combined")
	expect(t, 0, "init --nodes n2=seq-1.invalid --join seq-0.invalid --out c")
	for _, node := range []string{"n1", "n2"} {
		expect(t, 0, "run --check-config --config c/"+node+"/seqsvr.yaml", "chat:name:exact", "conv:name:exact")
	}
}

func TestOnlyTheFirstNodesGetARedisMapping(t *testing.T) {
	t.Chdir(t.TempDir())
	expectMapping := func(node, want string) {
		t.Helper()
		expect(t, 0, "run --check-config --config "+node+"/seqsvr.yaml", "redis_databases: "+want)
	}
	expect(t, 0, "init --chat --nodes n1=seq-0.invalid --out chat")
	expectMapping("chat/n1", "[0=uid+chat]")
	expect(t, 0, "init --nodes n2=seq-1.invalid --join seq-0.invalid --out chat")
	expectMapping("chat/n2", "[cluster]")
	expect(t, 0, "init --set s2 --nodes m1=seq-3.invalid --out chat")
	expectMapping("chat/m1", "[cluster]")

	expect(t, 0, "init --nodes n1=seq-0.invalid --out c")
	expectMapping("c/n1", "[]")
}

func TestInitWritesSeparateTiers(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, why := range map[string]string{
		"--stores st1=h1":                    "needs both --stores and --pool or --allocs",
		"--allocs a1=h1":                     "needs both --stores and --pool or --allocs",
		"--stores x=h1 --allocs X=h2":        `--allocs: "X" is listed twice`,
		"--stores s=h1 --allocs a=h1:7110":   "would both listen on h1:7110",
		"--stores s=h1 --allocs a=127.0.0.1": "cannot reach",
		"--nodes n=h1 --stores s=h2":         "[nodes stores] were all set",
		"--stores s=h1:65500 --allocs a=h1":  "choose a lower port",
	} {
		expect(t, 2, "init --out c "+line, why)
	}
	expect(t, 0, "init --chat --stores st1=h1,st2=h2,st3=h3 --allocs a1=h1,a2=h4:8100 --data disk --out c",
		"storesvr create --config c/st3/storesvr.yaml", "allocsvr --config c/a2/allocsvr.yaml")
	expect(t, 2, "init --allocs a3=h5 --join h1,h2:7110 --out c", "--join: h2:7110 is the store's own port", "write h2:7100")
	expect(t, 0, "init --stores st4=h5 --join h1,h2 --out c", "seqctl --server h1:7110,h2:7110 nodes add-store st4 --raft h5:7120 --addr h5:7110")
	expect(t, 2, "init --set s2 --stores st5=h5 --allocs a3=h6 --out c", "--stores: h5:7100 is a node of the first Set")
	expect(t, 0, "init --set s2 --stores st5=h4:8100 --allocs a3=h2 --out c", "seqctl set create s2 --stores h4:8110")
	expect(t, 2, "init --stores st6=h6 --join h4:8100 --out c", "h4:8100 is not in the first Set", "as --set")
	expect(t, 2, "init --set s2 --stores st6=h6 --join h4:8100,h1 --out c", "h1 is in the first Set")
	expect(t, 0, "init --set s2 --stores st6=h6 --join h4:8100 --out c", "systemctl enable --now --no-block storesvr")
	expect(t, 0, "init --set s1 --allocs a4=h6 --join unlisted --out c", "systemctl enable --now --no-block allocsvr")

	load := func(file string, c interface {
		Declare(*pflag.FlagSet)
		Check(*config.Keys) error
	}) {
		keys := config.NewKeys(pflag.NewFlagSet("", pflag.ContinueOnError), c.Declare)
		noError(t, keys.Load(file, func(string) (string, bool) { return "", false }))
		noError(t, c.Check(keys))
	}
	var first, joined, further config.StoreSvr
	var alloc config.AllocSvr
	load("c/st1/storesvr.yaml", &first)
	load("c/st4/storesvr.yaml", &joined)
	load("c/st5/storesvr.yaml", &further)
	load("c/a3/allocsvr.yaml", &alloc)
	out, err := filepath.Abs("c")
	noError(t, err)
	for _, tc := range []struct {
		got  []any
		want string
	}{
		{[]any{first.Bootstrap, len(first.PeerList), first.InitialAdmin, first.Data}, "[true 3 admin " + out + "/st1/disk/st1]"},
		{[]any{joined.Bootstrap, joined.Peers, joined.Security.Files.Key}, "[false [] " + out + "/st4/st4.key]"},
		{[]any{further.Set, further.Directory}, "[s2 [h5:7110 h1:7110 h2:7110 h3:7110]]"},
		{[]any{alloc.Stores, alloc.RedisDatabases, alloc.AdminAdvertise}, "[[h4:8110] map[] h2:7130]"},
	} {
		if got := fmt.Sprint(tc.got); got != tc.want {
			t.Errorf("got %s, want %s", got, tc.want)
		}
	}
}

func TestInitWritesOneFolderForAPool(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, why := range map[string]string{
		"--pool seq.test":                                       "needs both --stores",
		"--stores s=h1 --pool seq":                              "not a DNS domain with a dot",
		"--stores s=h1 --pool 10.0.0.9":                         "--pool-domain",
		"--stores s=h1 --pool seq.test --pool-domain *.m.test":  "--pool-domain",
		"--stores s=h1 --allocs a=h1 --pool-domain m.test":      "needs --pool",
		"--stores pool=h1 --pool seq.test --pool-domain m.test": "listed twice",
	} {
		expect(t, 2, "init --out c "+line, why)
	}
	expect(t, 0, "init --stores st1=h1 --pool seq.test --out c", "allocsvr --config c/pool/allocsvr.yaml", "HOSTNAME.seq.test")
	expect(t, 0, "init --set s2 --stores st2=h2 --pool 10.0.0.9:8100 --pool-domain m.test --hosts lb.test --out c", "c/s2-pool/allocsvr.yaml")
	expect(t, 0, "init --nodes n1=h1 --out old")
	expect(t, 0, "init --pool seq.test --join h1 --out old")
	for folder, hosts := range map[string][]string{
		"c/pool": {"seq.test", "web-1.seq.test"}, "old/pool": {"seq.test", "web-2.seq.test"}, "c/s2-pool": {"10.0.0.9", "web-1.m.test", "lb.test"},
	} {
		pair, err := tls.LoadX509KeyPair(folder+"/pool.crt", folder+"/pool.key")
		noError(t, err)
		for _, host := range hosts {
			noError(t, pair.Leaf.VerifyHostname(host))
		}
	}
	const want = "SEQ_SERVER='seq.test:7100,h1:7110,10.0.0.9:8100,h2:7110'\nseq_first_set='h1:7100'"
	if env, err := os.ReadFile("c/admin/env"); !strings.Contains(string(env), want) {
		t.Errorf("%s%v", env, err)
	}
}

func TestPrometheusDiscoversTheNodesAtTheFirstStores(t *testing.T) {
	t.Chdir(t.TempDir())
	expect(t, 0, "init --nodes n1=seq-0.invalid,n2=[2001:db8::3]:8100 --out c", "user add prometheus")
	expect(t, 0, "init --stores st1=h1 --allocs a1=h2 --out tiers")
	for dir, want := range map[string][]string{"c": {"seq-0.invalid:7180", "[2001:db8::3]:8180"}, "tiers": {"h1:7190"}} {
		text, err := os.ReadFile(dir + "/admin/prometheus/prometheus.yml")
		noError(t, err)
		var got []string
		for _, url := range regexp.MustCompile(`url: "https://(.*)/targets"`).FindAllStringSubmatch(string(text), -1) {
			got = append(got, url[1])
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAdminEnvironmentCoversEverySetButTheDirectoryOnlyTheFirst(t *testing.T) {
	t.Chdir(t.TempDir())
	expect(t, 0, "init --nodes n1=10.0.0.1 --out c")
	expect(t, 0, "init --nodes m1=10.0.1.1 --set s2 --out c")
	expect(t, 0, "init --nodes n2=10.0.0.2 --join 10.0.0.1 --out c")
	expect(t, 0, "init --nodes k1=10.0.2.1 --set s3 --out c")
	const want = "export SEQ_SERVER='10.0.0.2:7100,10.0.0.1:7100,10.0.1.1:7100,10.0.2.1:7100'\n" +
		"seq_first_set='10.0.0.2:7100,10.0.0.1:7100'\nexport "
	if env, err := os.ReadFile("c/admin/env"); !strings.Contains(string(env), want) {
		t.Errorf("%s%v", env, err)
	}
	settings, err := os.ReadFile("c/k1/seqsvr.yaml")
	if !strings.Contains(string(settings), "10.0.0.2") || strings.Contains(string(settings), "10.0.1.1") {
		t.Errorf("%s%v", settings, err)
	}
}

func TestInitRefusesBadInput(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"":                             "want 1 to 9 nodes",
		"--nodes h":                    "want NAME=HOST",
		"--nodes ../x=h":               "want a name",
		"--nodes admin=h":              "reserved",
		"--nodes a=h,A=i":              "listed twice",
		"--nodes a=h,b=h:7110":         "would both listen on h:7110",
		"--nodes a=0.0.0.0":            "wildcard",
		"--nodes a=10.0.0.256":         "not a host name",
		"--nodes a=http://h":           "want HOST or HOST:PORT",
		"--nodes a=h --hosts lb:80":    "not a host name",
		"--nodes a=h --spaces c:exact": "NAME:name",
		"--nodes a=h --days 0":         "want 1 to",
		"--nodes a=localhost,b=h":      "cannot reach",
		"--nodes a=localhost --join h": "cannot reach",
	} {
		expect(t, 2, "init --out c "+args, want)
	}
	expect(t, 1, "init --out c --nodes a=h --join i", "no certificate authority")
	if left, _ := os.ReadDir("c"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestCheckConfigReportsStartupErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	expect(t, 0, "init --nodes n1=localhost,n2=localhost:8100 --out c")
	noError(t, disk.Identity{Format: disk.FormatVersion, Cluster: "seqsvr", Set: "s1", Node: "other"}.Save("c"))
	for args, want := range map[string]string{
		"--data=":                       "data: must be given",
		"--data c":                      `"other"`,
		"--backup-dir c/admin/env/x":    "not a directory",
		"--arena-dir c/admin/env":       "arena_dir: cannot write",
		"--tls-dir c/n2":                "n1.crt: no such file",
		"--tls-dir c/n1 --cluster x":    "it was issued to",
		"--redis 7110":                  "--redis: redis: port 7110 is also used by store_listen (by default, the listen port + 10)",
		"--listen 7379":                 "--listen: listen: port 7379 is also used by redis (by default)",
		"--listen 7170":                 "--listen: listen: store_listen (by default, the listen port + 10) and http",
		"--listen 65530":                "--listen: listen: port 65530 is too high",
		"--redis off":                   `or "" to disable it`,
		"--node a --peers a=h,a=i":      `"a" is listed twice`,
		"--node a --peers a=h,b=h":      `"b=h" has the same address as a`,
		"--listen x":                    "want PORT or HOST:PORT",
		"--listen 0.0.0.0:7100":         "without TLS",
		"--advertise-host h":            "without TLS",
		"--advertise-host h:7100":       "not a host name",
		"--http 192.0.2.1:1 --insecure": "assign requested address",
		"--log-level loud":              "want debug",
		"--space-settings uid":          "space_settings:",
		"--initial-admin ops":           "requires TLS",
		"--peers n1=h":                  "node: must be given",
		"--node n2 --peers n1=h":        `--node: node: "n2" is not among the peers (n1)`,
		"--node n2 --join h":            "cannot reach this node",
		"--node n --peers n=h --join i": "cannot be combined",
		"--node n --peers n=h --advertise-host i --insecure": "advertise_host and listen",
	} {
		expect(t, 2, "run --check-config --data d "+args, want)
	}
	expect(t, 2, "run --check-config --config c/n1/seqsvr.yaml --node n2", `--node: node: "n2", but`, `the peer "n1=localhost:7100"`)
	expect(t, 0, "run --check-config --config c/n1/seqsvr.yaml --data d", "peers: 2 nodes have no fault tolerance")
	expect(t, 0, "run --check-config --data d --insecure --node a --peers a=h,b=i,c=j,d=k", "4 nodes tolerate no more failures than 3")
	expect(t, 0, "run --check-config --data d")
	if _, err := os.Stat("d"); err == nil {
		t.Error("the check created the data directory")
	}
}

func TestConfigCheckReportsPastedMarkdownAndNonBreakingSpaces(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, want := range map[string]string{
		"```yaml\ndata: d\n```\n":  "Markdown fence in line 1",
		"node:\u00a0n1\ndata: d\n": "non-breaking space in line 1",
	} {
		noError(t, os.WriteFile("c.yaml", []byte(text), 0o600))
		expect(t, 2, "run --check-config --config c.yaml", want)
	}
}
