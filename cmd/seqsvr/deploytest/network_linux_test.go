package deploytest_test

import (
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// network is a private 10.0.0.0/24. Each machine is a network namespace with its own
// /var/lib and /dev/shm. The test itself is at 10.0.0.100.
type network struct {
	*shell
	nodes []*process
	// If refusals is not nil, follow runs each command twice. The second run must succeed, or fail
	// with one of these texts.
	refusals []string
}

// isolatedVariable is set for a test that runs in its own namespaces.
const isolatedVariable = "DEPLOYTEST_ISOLATED"

// isolated re-executes the test in new network, mount and PID namespaces, and calls body there. The
// namespaces are destroyed when the test ends.
func isolated(t *testing.T, body func(*network)) {
	testenv.Long(t)
	newShell(t).isolate(body)
}

func (s *shell) isolate(body func(*network)) {
	t := s.T
	if os.Getenv(isolatedVariable) != "" {
		s.run("mount -t tmpfs none /run; ip link set lo up; ip link add lan type bridge; ip addr add 10.0.0.100/24 dev lan; ip link set lan up")
		// These tests stop and lose machines, so they keep production's timeouts. Their data is in
		// memory, because a busy disk would cause elections.
		s.dir, s.settings = "/run/deploytest", nil
		s.must(os.Mkdir(s.dir, 0o755))
		n := &network{shell: s}
		for i := 1; i <= 4; i++ {
			n.addMachine(i)
		}
		body(n)
		return
	}
	unshare := []string{"--net", "--mount", "--pid", "--kill-child", "--mount-proc"}
	if out, err := s.try("unshare " + strings.Join(unshare, " ") + " ip link add lan type bridge"); err != nil {
		t.Skipf("needs root, unshare and ip: %s", out)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(unshare, os.Args[0], "-test.v", "-test.timeout=9m", "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "SEQSVR_BIN="+s.bin)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	s.must(err)
}

func (n *network) addMachine(i int) {
	n.run(fmt.Sprintf(`h=10.0.0.%d; ip netns add $h; mkdir -p $h/lib $h/shm
		ip link add to-$h type veth peer name eth0 netns $h; ip link set to-$h master lan up
		ip -n $h addr add $h/24 dev eth0; ip -n $h link set eth0 up; ip -n $h link set lo up`, i))
}

func on(host, line string) string {
	return fmt.Sprintf("ip netns exec %[1]s sh -ec 'mount --bind %[1]s/lib /var/lib; mount --bind %[1]s/shm /dev/shm; exec %[2]s'", host, line)
}

func (p *process) runsOn(host string) bool {
	return strings.HasPrefix(p.line, "ip netns exec "+host+" ")
}

func (n *network) blocks(heading string) []string { return n.blocksOf("deployment", heading) }

func (n *network) blocksOf(name, heading string) (blocks []string) {
	page, err := os.ReadFile("../../../docs/operate/" + name + ".md")
	n.must(err)
	_, section, _ := strings.Cut(string(page), "## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, m := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, m[1])
	}
	if blocks == nil {
		n.Fatalf("no commands under %q", heading)
	}
	return blocks
}

// follow runs code blocks from the manual. A line that ends in "# on HOST" runs on that host, and
// starts a server unless it is a create command.
func (n *network) follow(blocks []string) (out string) {
	servers := regexp.MustCompile(`(?m)^(.*?) +# on (\S+)$`)
	for _, block := range blocks {
		out = n.runCommands(servers.ReplaceAllString(block, ""))
		starts := servers.FindAllStringSubmatch(block, -1)
		for _, m := range starts {
			if strings.Contains(m[1], " create ") {
				n.run(on(m[2], m[1]))
				continue
			}
			n.nodes = append(n.nodes, n.startOnly(on(m[2], m[1])))
		}
		awaitReady(n.nodes...)
		for _, m := range starts {
			if server.MatchString(m[1]) {
				n.repeat(on(m[2], m[1]))
			}
		}
	}
	return out
}

// runCommands runs the lines of a code block, and repeats each one if n.refusals is set.
func (n *network) runCommands(block string) (out string) {
	n.Helper()
	if n.refusals == nil {
		return n.run(block)
	}
	environment := ""
	for line := range strings.Lines(block) {
		switch {
		case strings.HasPrefix(line, ". "):
			environment += line
		case strings.TrimSpace(line) != "":
			out += n.run(environment + line)
			n.repeat(environment + line)
		}
	}
	return out
}

func (n *network) repeat(command string) {
	n.Helper()
	if n.refusals == nil {
		return
	}
	out, err := n.try(command)
	if err != nil && !slices.ContainsFunc(n.refusals, func(text string) bool { return strings.Contains(out, text) }) {
		n.Errorf("repeating %s: %v\n%s", command, err, out)
	}
}

const asAdmin = ". cluster/admin/env; "

func (n *network) tls() *tls.Config {
	roots, err := certs.Roots(filepath.Join(n.dir, "cluster/admin/ca.crt"))
	n.must(err)
	return &tls.Config{RootCAs: roots}
}

func (n *network) dialAsApp(servers string, opts ...client.Option) *client.Client {
	return n.dial(servers, append(opts, client.WithCAFile(filepath.Join(n.dir, "cluster/admin/ca.crt")), client.WithToken(n.read("app.token")))...)
}

// lose disconnects a machine, kills its node and erases its shared memory. It returns a function
// that restores the machine.
func (n *network) lose(i int) (restore func()) {
	host := fmt.Sprint("10.0.0.", i+1)
	n.run("ip link set to-" + host + " down")
	n.nodes[i].kill()
	n.run("rm " + host + "/shm/*")
	return func() {
		n.run("ip link set to-" + host + " up")
		awaitReady(n.nodes[i].start())
	}
}
