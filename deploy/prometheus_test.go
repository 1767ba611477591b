package deploy

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const day = 24 * time.Hour

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	return ln
}

type prometheus struct {
	t    *testing.T
	addr string
	load func()
}

// startPrometheus uses the shipped configuration and rules with shorter intervals.
// The promtool tests run the rules unchanged.
func startPrometheus(t *testing.T, ca []byte, token string, stores []string) *prometheus {
	dir := t.TempDir()
	config := strings.ReplaceAll(read(t, "prometheus/prometheus.yml"), "15s", "1s")
	for i, addr := range stores {
		config = strings.Replace(config, fmt.Sprintf("10.0.0.%d:7180", i+1), addr, 1)
	}
	for name, text := range map[string]string{
		"prometheus.yml": config,
		"alerts.yml":     regexp.MustCompile(`for: (\d+s|1m)`).ReplaceAllString(read(t, "prometheus/alerts.yml"), "for: 1s"),
		"ca.crt":         string(ca),
		"seqsvr.token":   token,
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	addr := testenv.FreeAddr(t)
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=warn", "--web.listen-address="+addr)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return &prometheus{t, addr, func() {}}
}

// hasData fails unless the query returns a sample that is a number.
func (p *prometheus) hasData(query string) error {
	resp, err := http.PostForm("http://"+p.addr+"/api/v1/query", url.Values{"query": {query}})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var reply struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&reply); err != nil {
		return err
	}
	if len(reply.Data.Result) == 0 || reply.Data.Result[0].Value[1] == "NaN" {
		return fmt.Errorf("no data: %+v", reply)
	}
	return nil
}

func (p *prometheus) await(query string) {
	p.t.Helper()
	testenv.EventuallySucceeds(p.t, time.Minute, func() error {
		p.load()
		if err := p.hasData(query); err != nil {
			return fmt.Errorf("%s: %w", query, err)
		}
		return nil
	})
}

func firing(alert, labels string) string {
	return fmt.Sprintf(`ALERTS{alertstate="firing",alertname=%q,%s}`, alert, labels)
}

// dashboardQueries returns the queries of the dashboard, with a Set selected.
func dashboardQueries(t *testing.T, set string) (queries []string) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text := strings.NewReplacer("$job", "seqsvr", "$set", set, "$__rate_interval", "1m").Replace(read(t, "grafana/seqsvr.json"))
	must(t, json.Unmarshal([]byte(text), &dashboard))
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, target.Expr)
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
}

func addUser(t *testing.T, admin *rpc.AdminConn, name, role string) (token string) {
	token = access.NewToken()
	hash := access.HashToken(token)
	rep, err := admin.UserAdd(t.Context(), &seqpb.UserAddRequest{User: &seqpb.User{Name: name, Role: role, TokenHash: hash[:]}})
	if err != nil || rep.Refusal != nil {
		t.Fatalf("add user %s: %v, %v", name, rep.GetRefusal(), err)
	}
	return token
}

func TestPrometheusMonitorsACluster(t *testing.T) {
	testenv.Long(t)
	need(t, "prometheus")
	ca := certstest.NewValidFor(t, "prod", 365*day)
	issue := func(name string, valid time.Duration) certs.Files {
		pem, err := ca.Node(name, []string{"localhost", "127.0.0.1"}, valid)
		must(t, err)
		return ca.Write(name, pem)
	}
	var stores []string
	monitored := func(name string) *certs.Own {
		own, err := certs.Open(issue(name, 90*day), "prod", name, nil)
		must(t, err)
		return own
	}
	dir := t.TempDir()
	c := cluster.StartFor(t, cluster.Options{
		Name: "prod", HTTP: "127.0.0.1:0", ArenaPath: func(name string) string { return filepath.Join(dir, name) },
		Store: func(s *node.StoreConfig) {
			s.HTTP, s.BackupDir, s.BackupEvery = listen(t), dir, time.Hour
			s.Certs, s.HTTPAddr = monitored(s.ID), s.HTTP.Addr().String()
			stores = append(stores, s.HTTPAddr)
		},
		Alloc: func(a *node.AllocConfig) { a.Certs = monitored(a.Node) },
	})
	secure := ca.Client(ca.Of("admin", time.Hour))
	sdk, err := client.Dial(t.Context(), c.Addrs(), client.WithTLS(secure))
	must(t, err)
	defer sdk.Close()
	admin, err := rpc.Dialer{TLS: secure}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer admin.Close()
	addUser(t, admin, "admin", "admin")
	p := startPrometheus(t, ca.PEM(), addUser(t, admin, "prometheus", "read"), stores)

	p.load = func() { _, _ = sdk.Alloc(t.Context(), client.UID(42)) }
	p.await(`sum(up) == 5`)
	for _, query := range dashboardQueries(t, "s1") {
		p.await(query)
	}
	var panelsOfAllSets int
	for _, query := range dashboardQueries(t, "other") {
		if strings.Contains(query, "other") {
			p.await("absent(" + query + ")")
		} else {
			panelsOfAllSets++
		}
	}
	if want := strings.Count(read(t, "grafana/seqsvr.json"), ", all Sets"); panelsOfAllSets != want {
		t.Errorf("%d queries ignore the selected Set, but %d titles say so", panelsOfAllSets, want)
	}
	p.load = func() {}
	p.await(`count(seqsvr_store_backup_age_seconds) == 3 and sum(seqsvr_store_backup_failures_total) == 0`)
	p.await(`sum(seqsvr_health_problems) == 0 unless on () ALERTS{alertstate="firing"}`)

	issue("a1", 2*day)
	issue("n2", 2*day)
	must(t, os.Remove(filepath.Join(dir, "a1")))
	c.Alloc(1).Kill()
	p.await("count(" + firing("SeqsvrCertificateExpiring", `certificate="node"`) + ") == 2")
	p.await(`count(seqsvr_health_problem{kind="certificate_expiring",node_id=~"a1|n2"}) == 2 * 3`)
	p.await(firing("SeqsvrArenaDeleted", `node_id="a1"`))
	p.await(firing("SeqsvrAllocLost", `node_id="a2"`))

	issue("a1", 90*day)
	issue("n2", 90*day)
	p.await("absent(" + firing("SeqsvrCertificateExpiring", "") + ")")

	p.await(`count(up) == 5 and sum(up) == 4`) // A lost node stays a target.

	c.Store(0).Kill()
	c.Store(1).Kill()
	p.await(firing("SeqsvrQuorumLost", `set="s1"`))
	p.await(`seqsvr_health_problem{kind="no_quorum"}`)
	p.await(firing("SeqsvrLeaseExpired", ""))
	p.await(firing("SeqsvrAllocLost", `node_id="a2"`))
}
