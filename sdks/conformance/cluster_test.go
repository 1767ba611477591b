//go:build linux

// Package conformance tests the SDKs of all languages against real clusters. See README.md.
package conformance

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

const (
	// patience bounds every wait that is not itself under test.
	patience = 90 * time.Second
	// Each node has its own loopback address, with these ports.
	rpcPort, httpPort = "27100", "27180"
	// exact is the exact space of every test cluster.
	exact = "chat"
	// sharedName is a host name in the certificates of all nodes.
	sharedName = "seqsvr.test"
)

var must = testenv.Must

// testCluster is a cluster as seqsvr init makes it, with TLS and users.
type testCluster struct {
	t        *testing.T
	bin, dir string
	flags    []string // for seqsvr run
	nodes    []*testNode
	seeds    []string // replace the nodes' URLs in options
	token    string
	web      *http.Client
}

type testNode struct {
	name, host, arenas string
	// group, unless it is 0, is a group ID by which a firewall can tell the node's packets.
	group   uint32
	process *child.Process
}

func (n *testNode) url() string { return "https://" + n.host + ":" + httpPort }

// output runs a command to its end, and fails the test if the command does.
func output(t *testing.T, env []string, command ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v\n%s%s", command, err, out, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

func TestMain(m *testing.M) {
	if len(os.Args) == 5 && os.Args[1] == goChatArgument {
		log.Fatal(goChat(os.Args[2], os.Args[3], os.Args[4]))
	}
	m.Run()
	testenv.RemoveBinaries()
}

// needSDKs skips the test unless the script run has prepared the SDKs.
func needSDKs(t *testing.T) {
	t.Helper()
	if len(languages()) == 0 {
		t.Skip("needs other languages: use sdks/conformance/run")
	}
	testenv.DependOnSources(t)
}

// currentBinaries returns the directory of this tree's binaries.
func currentBinaries(t *testing.T) string {
	needSDKs(t)
	return testenv.Binaries(t, "seqsvr", "seqctl")
}

var clusters atomic.Int32

// startCluster starts a cluster whose timeouts tolerate the stalls of a busy machine.
func startCluster(t *testing.T, bin string, size int) *testCluster {
	t.Helper()
	return startClusterIn(t, cluster.MemoryDir(t), bin, size, 0, "--lease-ttl=5s", "--raft-timeout=1s")
}

// startFailoverCluster starts three nodes with the default timeouts, each with its own group ID.
func startFailoverCluster(t *testing.T, bin string) *testCluster {
	t.Helper()
	return startClusterIn(t, cluster.MemoryDir(t), bin, 3, 4001, "--redis-databases=0=uid+conv")
}

func startClusterIn(t *testing.T, dir, bin string, size int, firstGroup uint32, flags ...string) *testCluster {
	t.Helper()
	c := &testCluster{t: t, bin: bin, dir: filepath.Join(dir, "cluster"), flags: flags}
	var list []string
	number := clusters.Add(1)
	for i := range size {
		arenas, err := os.MkdirTemp("/dev/shm", "seqsvr-conformance")
		must(t, err)
		t.Cleanup(func() { os.RemoveAll(arenas) })
		n := &testNode{name: fmt.Sprint("n", i+1), host: fmt.Sprintf("127.%d.%d.%d", 1+os.Getpid()%250, number, i+1), arenas: arenas}
		if firstGroup != 0 {
			n.group = firstGroup + uint32(i)
		}
		c.nodes, list = append(c.nodes, n), append(list, n.name+"="+n.host+":"+rpcPort)
	}
	output(t, nil, bin+"/seqsvr", "init", "--nodes", strings.Join(list, ","), "--hosts", sharedName, "--data", "data", "--out", c.dir,
		"--spaces", "uid:uid,conv:name") // The suite uses conv as its ordinary space.
	c.web = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: c.tls(), DisableKeepAlives: true}}
	for _, n := range c.nodes {
		create(t, bin, "--config", filepath.Join(c.dir, n.name, "seqsvr.yaml"))
		c.start(n)
	}
	c.awaitReady()
	testenv.Eventually(t, patience, "the exact space", func() bool { // refused until all nodes have reported their versions
		cmd := exec.Command(bin+"/seqctl", "space", "add", exact+":name", "--exact")
		cmd.Env = c.adminEnv()
		return cmd.Run() == nil
	})
	c.token = c.addUser("app", "--role", "operate")
	return c
}

// create runs seqsvr create, unless the binary is of a release that has no such command.
func create(t *testing.T, bin string, flags ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), bin+"/seqsvr", append([]string{"create"}, flags...)...)
	cmd.Env = []string{}
	if out, err := cmd.CombinedOutput(); err != nil && !strings.Contains(string(out), `unknown command "create"`) {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

func (c *testCluster) start(n *testNode) {
	cmd := exec.Command(c.bin+"/seqsvr", "run", "--config", filepath.Join(c.dir, n.name, "seqsvr.yaml"), "--arena-dir", n.arenas)
	cmd.Args = append(cmd.Args, c.flags...)
	cmd.Env, cmd.SysProcAttr = []string{}, child.Attr(0)
	if n.group != 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Gid: n.group}
	}
	if n.process == nil {
		n.process = child.For(c.t, n.name)
	}
	must(c.t, n.process.Start(cmd))
}

func (c *testCluster) kill(n *testNode) { n.process.Kill() }

// awaitStatus waits until every node answers a GET with the status, and returns the last headers.
func (c *testCluster) awaitStatus(path, token string, status int) (header http.Header) {
	c.t.Helper()
	for _, n := range c.nodes {
		testenv.Eventually(c.t, patience, fmt.Sprintf("status %d from %s%s", status, n.name, path), func() bool {
			r, err := http.NewRequest(http.MethodGet, n.url()+path, nil)
			must(c.t, err)
			r.Header.Set("Authorization", "Bearer "+token)
			resp, err := c.web.Do(r)
			if err != nil {
				return false
			}
			resp.Body.Close()
			header = resp.Header
			return resp.StatusCode == status
		})
	}
	return header
}

func (c *testCluster) awaitReady() { c.awaitStatus("/readyz", "", http.StatusOK) }

// readPath is a read that every user of the tests may make.
const readPath = "/v1/current?space=" + exact + "&key=mine:probe"

func (c *testCluster) addUser(name string, flags ...string) (token string) {
	token = c.seqctl(append([]string{"user", "add", name}, flags...)...)
	c.awaitStatus(readPath, token, http.StatusOK)
	return token
}

func (c *testCluster) adminEnv() []string {
	admin := c.dir + "/admin/"
	return []string{"SEQ_SERVER=" + strings.Join(c.addrs(), ","), "SEQ_CA=" + c.ca(), "SEQ_CERT=" + admin + "admin.crt", "SEQ_KEY=" + admin + "admin.key"}
}

func (c *testCluster) seqctl(args ...string) string {
	c.t.Helper()
	return output(c.t, c.adminEnv(), append([]string{c.bin + "/seqctl"}, args...)...)
}

func (c *testCluster) ca() string { return c.dir + "/admin/ca.crt" }

func (c *testCluster) tls() *tls.Config {
	pem, err := os.ReadFile(c.ca())
	must(c.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}

func (c *testCluster) addrs() (all []string) {
	for _, n := range c.nodes {
		all = append(all, n.host+":"+rpcPort)
	}
	return all
}

func (c *testCluster) urls() (all []string) {
	for _, n := range c.nodes {
		all = append(all, n.url())
	}
	return all
}

// options are the fields of a driver's open request for this cluster.
func (c *testCluster) options() fields {
	urls := c.seeds
	if urls == nil {
		urls = c.urls()
	}
	return fields{"urls": urls, "token": c.token, "ca": c.ca(), "timeout_ms": patience.Milliseconds() / 2}
}

// appEnv is the environment of an application.
func (c *testCluster) appEnv() []string {
	return []string{"SEQ_URLS=" + strings.Join(c.urls(), ","), "SEQ_TOKEN=" + c.token, "SEQ_CA=" + c.ca()}
}

// goSDK returns a Go client, which is the reference for the others.
func (c *testCluster) goSDK() *client.Client {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	sdk, err := client.Dial(ctx, c.addrs(), client.WithTLS(c.tls()), client.WithToken(c.token), client.WithBudget(patience))
	must(c.t, err)
	c.t.Cleanup(func() { sdk.Close() })
	return sdk
}
