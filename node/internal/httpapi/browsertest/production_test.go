package browsertest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// production is a cluster as seqsvr init writes it: three processes with TLS, logins and backups.
type production struct {
	*testing.T
	dir   string
	hosts []string
	nodes [3]*exec.Cmd
}

func initProduction(t *testing.T) *production {
	c := &production{T: t, dir: t.TempDir()}
	var list []string
	for i := range c.nodes {
		c.hosts = append(c.hosts, fmt.Sprintf("127.%d.251.%d", 1+os.Getpid()%250, i+1))
		list = append(list, fmt.Sprintf("n%d=%s:17100", i+1, c.hosts[i]))
	}
	c.shell("seqsvr init --out . --data data --days 90 --spaces uid:uid,conv:name,chat:name:exact --nodes " + strings.Join(list, ","))
	c.shell("for file in n?/seqsvr.yaml; do seqsvr create --config $file || exit; done")
	return c
}

func (c *production) shell(script string) string {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), pageTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
	out, err := cmd.Output()
	if err != nil {
		c.Fatalf("%s: %v", script, err)
	}
	return strings.TrimSpace(string(out))
}

// addUser adds a user once the cluster is healthy, and returns its token.
func (c *production) addUser(role string) string {
	c.Helper()
	return c.shell(". ./admin/env; until seqctl status --check >/dev/null; do sleep 0.2; done; seqctl user add ann --role " + role)
}

func (c *production) start(i int) {
	dir := filepath.Join(c.dir, fmt.Sprint("n", i+1))
	c.nodes[i] = exec.Command(filepath.Join(bin, "seqsvr"), "run", "--config", filepath.Join(dir, "seqsvr.yaml"), "--arena-dir", dir, "--arena-max-mb", "64")
	if err := c.nodes[i].Start(); err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { c.stop(i, os.Kill) })
}

func (c *production) stop(i int, signal os.Signal) {
	_ = c.nodes[i].Process.Signal(signal)
	_ = c.nodes[i].Wait()
}

// look saves a screenshot for visual review if LOOKS names a directory.
func (p page) look(name string) {
	p.Helper()
	dir := os.Getenv("LOOKS")
	if dir == "" {
		return
	}
	for width, suffix := range map[int64]string{1280: ".png", 390: "-narrow.png"} {
		p.do(chromedp.EmulateViewport(width, 900), chromedp.Sleep(300*time.Millisecond))
		picture := p.call(cdppage.CaptureScreenshot, cdppage.CaptureScreenshotParams{}).Data
		if err := os.WriteFile(filepath.Join(dir, name+suffix), picture, 0o600); err != nil {
			p.Fatal(err)
		}
	}
}

func (p page) logIn(token string) {
	p.Helper()
	p.do(chromedp.SendKeys(chromedp.CSS("#login input"), token))
	p.click("#login button")
}

func TestConsoleOfProductionClusterFromHealthyToNoQuorum(t *testing.T) {
	needsBrowser(t)
	c := initProduction(t)
	c.start(0)
	c.shell("until seqsvr health --config n1/seqsvr.yaml 2>&1 | grep 'not ready'; do sleep 0.2; done")
	p := (&dev{address: c.console(0)}).open(t, "#try")
	p.sees("#problems", "Start all initial nodes")
	p.look("production-bootstrap")

	c.start(1)
	c.start(2)
	token := c.addUser("read")
	p.sees("#login p", "needs a login")
	p.look("production-login")
	p.do(chromedp.KeyEvent("\x1b"))
	p.sees("#verdict", "Log in to see the cluster")
	p.click("#account")
	p.sees("#login p", "needs a login")
	p.logIn(token)
	p.sees("#verdict", "Every key is served")
	version := strings.Fields(c.shell("seqsvr --version"))[1]
	for _, fact := range []string{"1 failure", version, "chat", " old, on n", "expires in 89 days; the CA expires in 3649 days"} {
		p.sees(".facts", fact)
	}
	p.do(chromedp.WaitNotVisible(chromedp.CSS(`nav a[href="#try"]`)))
	p.look("production-healthy")

	p.sees("#account", "Log out ann")
	p.click("#account")
	p.sees("#login p", "needs a login")
	p.logIn(token)

	c.stop(2, os.Interrupt)
	p.sees(".facts .warn", "no failure")
	c.stop(1, os.Kill)
	p.sees("#problems", "has no quorum")
	p.sees("#problems", "docs/operate/recovery.md")
	p.sees("#verdict", "not served")
	p.sees("#keys", "–")
	p.look("production-no-quorum")
}
