// Package browsertest tests the web console in a real browser, against a cluster run by `seqsvr
// dev`. The tests are skipped if Chromium is not installed.
package browsertest

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// pageTimeout bounds each page's lifetime. It allows for a machine that is busy with other tests.
const pageTimeout = 2 * time.Minute

// All tests share the built binaries and one cluster. A test that stops a cluster starts its own.
var (
	bin           string
	sharedCluster *dev
	startCluster  sync.Once
)

type dev struct {
	process         *exec.Cmd
	address, server string
}

func startDev(args ...string) *dev {
	common := []string{"dev", "--redis", "", "--lease-ttl", cluster.LeaseTTL.String(), "--raft-timeout", cluster.RaftTimeout.String()}
	c := exec.Command(filepath.Join(bin, "seqsvr"), append(common, args...)...)
	out, err := c.StdoutPipe()
	if err != nil {
		panic(err)
	}
	if err := c.Start(); err != nil {
		panic(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	ready := regexp.MustCompile(`^ready listen=(\S+) .*http=(\S+)`).FindStringSubmatch(line)
	if ready == nil {
		panic(fmt.Sprintf("no ready line but %q: %v", line, err))
	}
	return &dev{c, "http://" + ready[2] + "/", ready[1]}
}

func (d *dev) stop() {
	_ = d.process.Process.Signal(os.Interrupt)
	_ = d.process.Wait()
}

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
	if sharedCluster != nil {
		sharedCluster.stop()
	}
}

// page is a console view in its own browser tab. An uncaught script exception fails the test.
type page struct {
	*testing.T
	ctx context.Context
}

// open opens a console view. The given scripts run before the page's own scripts.
func open(t *testing.T, view string, scripts ...string) page {
	needsBrowser(t)
	return sharedCluster.open(t, view, scripts...)
}

// needsBrowser skips the test without Chromium, and otherwise sets bin and cluster.
func needsBrowser(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("chromium is not installed")
	}
	binaries := testenv.Binaries(t, "seqsvr", "seqctl")
	startCluster.Do(func() {
		bin = binaries
		sharedCluster = startDev("--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	})
}

func (d *dev) open(t *testing.T, view string, scripts ...string) page {
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.IgnoreCertErrors, chromedp.Flag("disable-background-networking", true))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx, chromedp.WithErrorf(func(string, ...any) {})) // chromedp logs errors for event types that it does not know
	t.Cleanup(cancel)
	startBrowser(t, ctx)
	ctx, cancel = context.WithTimeout(ctx, pageTimeout)
	t.Cleanup(cancel)
	testenv.Must(t, chromedp.Listen(ctx, func(event any) {
		if e, ok := event.(*runtime.EventExceptionThrown); ok {
			t.Errorf("a script failed: %v", e.ExceptionDetails)
		}
	}))
	p := page{t, ctx}
	for _, s := range scripts {
		p.call(cdppage.AddScriptToEvaluateOnNewDocument, cdppage.AddScriptToEvaluateOnNewDocumentParams{Source: s})
	}
	p.do(chromedp.Navigate(d.address + view))
	return p
}

// startBrowser starts the context's browser, and closes it gracefully when the test ends. A killed
// browser would leave its temporary files behind.
func startBrowser(t *testing.T, browser context.Context) {
	t.Helper()
	testenv.Must(t, chromedp.Do(browser))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(browser, pageTimeout)
		defer cancel()
		testenv.Must(t, chromedp.Cancel(ctx))
	})
}

func (p page) do(actions ...chromedp.Action[chromedp.Void]) {
	p.Helper()
	p.get(chromedp.Steps(actions...))
}

func (p page) get[T any](action chromedp.Action[T]) T {
	p.Helper()
	result, err := chromedp.Run(p.ctx, action)
	testenv.Must(p, err)
	return result
}

// call sends a command of the DevTools protocol.
func (p page) call[P, R any](command cdp.Command[P, R], params P) R {
	p.Helper()
	result, err := chromedp.Call(p.ctx, command, params)
	testenv.Must(p, err)
	return result
}

// prefers sets the color scheme, and turns animations off if still is set.
func (p page) prefers(scheme string, still bool) {
	p.Helper()
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
	if still {
		features = append(features, &emulation.MediaFeature{Name: "prefers-reduced-motion", Value: "reduce"})
	}
	p.call(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
}

func (p page) click(selector string) {
	p.Helper()
	p.do(chromedp.Click(chromedp.CSS(selector), chromedp.NodeEnabled))
}

func (p page) sees(selector, text string) {
	p.Helper()
	deadline, _ := p.ctx.Deadline()
	testenv.EventuallySucceeds(p, time.Until(deadline), func() error {
		if got, err := chromedp.Run(p.ctx, chromedp.Text(chromedp.CSS(selector))); err != nil || !strings.Contains(got, text) {
			return fmt.Errorf("%s shows %q, not %q", selector, got, text)
		}
		return nil
	})
}

func TestChatDemoDetectsAndFetchesLostMessage(t *testing.T) {
	p := open(t, "")
	p.sees("#service", "serves")
	p.click("#phone0 form button")
	p.sees("#phone1 .chat", "Dinner?")
	p.click("#lose")
	p.sees("#phone1 header", "missing 2")
	p.sees("#say", "recovered")
	p.sees("#phone1 header", "complete")
}

func TestChatDemoSkipsNoNumbersAfterProcessKill(t *testing.T) {
	p := open(t, "#try")
	p.sees("#service", "serves")
	p.click("#phone0 form button")
	p.sees("#say", "It got 1")
	p.click("#kill")
	p.sees("#service", "killed")
	p.sees("#say", "resumed at 2")
	p.sees("#phone0 .chat", "Where?")
	p.do(chromedp.Navigate(sharedCluster.address + "#overview"))
	p.sees("#events", "restarted")
}

func TestChatDemoDoesNotWaitForNumbersSkippedAfterMachineLoss(t *testing.T) {
	p := open(t, "?kind=ordinary#try")
	p.sees("#service", "serves")
	p.click("#phone0 form button")
	p.sees("#say", "It got 1")
	p.click("#plug")
	p.sees("#service", "no power")
	p.sees("#say", "readers read through it")
	p.sees("#phone1 .chat", "skipped")
	p.sees("#phone1 header", "complete")
	p.click("#same a")
	p.sees("#gaps", "machine")
	p.do(chromedp.Navigate(sharedCluster.address + "#overview"))
	p.sees("#events", "was lost")
}

func TestChatDemoOpensOnTheExactSpaceAndOffersTheOrdinaryOne(t *testing.T) {
	needsBrowser(t)
	d := startDev("--chat", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	defer d.stop()
	p := d.open(t, "")
	p.sees("#kinds [aria-current]", "Exact")
	p.sees("#service", "each number")
	p.click("#phone0 form button")
	p.sees("#say", "It got 1")
	p.click("#plug")
	p.sees("#say", "continues at 2. No number is skipped")
	p.click("#ordinary")
	p.sees("#kinds [aria-current]", "Ordinary")
	p.sees("#same", "--space uid")
	p.click("#exact")
	p.sees("#same", "--space chat")
	p = d.open(t, "#key/alice:bob")
	p.sees("#record", "chat alice:bob")
	p.sees("#hint", "a name is in chat")
}

func TestConsoleReconnectsAfterServerRestart(t *testing.T) {
	needsBrowser(t)
	data := t.TempDir()
	d := startDev("--data", data, "--listen", testenv.FreeAddr(t), "--http", testenv.FreeAddr(t))
	defer func() { d.stop() }()
	p := d.open(t, "#overview")
	p.sees("#verdict", "Every key is served")
	d.stop()
	p.sees("#verdict", "No answer")
	p.sees("#pulse", "s old")
	d = startDev("--data", data, "--listen", d.server, "--http", strings.Trim(d.address, "htp:/"))
	p.sees("#verdict", "Every key is served")
	p.sees("#pulse", "Live")
}

// TestWriteREADMEPictures writes the screenshots for the README: PICTURES=1 go test -run Pictures .
func TestWriteREADMEPictures(t *testing.T) {
	if os.Getenv("PICTURES") == "" {
		t.Skip("PICTURES=1 writes them")
	}
	for _, scheme := range []string{"light", "dark"} {
		p := open(t, "#try")
		p.do(chromedp.EmulateViewport(960, 570, chromedp.EmulateScale(2)))
		p.prefers(scheme, true)
		p.sees("#service", "serves")
		for i, said := range []string{"Dinner?", "Where?", "Luigi’s"} {
			p.click(fmt.Sprintf("#phone%d form button", i%2))
			p.sees("#phone0 .chat", said)
			p.sees("#phone1 .chat", said)
		}
		p.click("#lose")
		p.sees("#phone1 header", "missing 4")
		picture := p.call(cdppage.CaptureScreenshot, cdppage.CaptureScreenshotParams{Format: cdppage.CaptureScreenshotFormatWebp, Quality: new(int64(80))}).Data
		p.sees("#phone1 header", "missing 4")
		if err := os.WriteFile("../../../../docs/try-"+scheme+".webp", picture, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestConsoleDrainsAndUndrainsNode(t *testing.T) {
	p := open(t, "#overview")
	p.sees("#verdict", "Every key is served")
	p.click(`[data-alloc="a2"] button`)
	p.sees("#ask", "drain a2")
	p.click("#ask .main")
	p.sees("#done", "no number lost")
	p.sees("#answer", " ms")
	p.sees(`[data-alloc="a2"]`, "drained")
	p.click(`[data-alloc="a2"] button`)
	p.click("#ask .main")
	p.sees("#done", "a2 takes sections again")
	p.run(`document.querySelector("#earlier").click()`) // Other tests' events may have pushed out the election.
	p.sees("#events", "leads Set s1")
	p.sees("#events", ": drain a2")
	p.sees("#events", "0 lost")
	p.sees("#events", ": undrain a2")
}

// withLog returns a script that replaces the event log shown in the console. Each given event is an
// array: [minutes ago, event type, subject].
func withLog(events string) string {
	return `{
		const ask = fetch, log = ` + events + `.map(([ago, event, about], i) => ({number: i + 1, time: new Date(Date.now() - ago * 6e4), event, about, set: "s1"}));
		fetch = (path, o) => path.startsWith("v1/events") ? Promise.resolve(Response.json({events: path.endsWith("=0") ? log : []})) : ask(path, o);
	}`
}

func TestConsoleRendersEventLogWhenLongOrEmptyOrOffline(t *testing.T) {
	p := open(t, "#overview", withLog(`[
		...Array.from({length: 40}, (_, i) => [300, "node joined", "n" + i]),
		[200, "node lost", "n5"], [200, "node lost", "n6"],
		...Array.from({length: 900}, (_, i) => [100 - i / 10, "drain", "n" + i])]`))
	p.sees("#history h2", "the last hour")
	p.sees("#events li:last-child", "drain n892")
	p.sees("#earlier", "894 earlier")
	p.click("#earlier")
	p.sees("#history h2", "the last 6 hours")
	p.sees("#events li:last-child", "40 nodes joined")
	p.sees("#events li:nth-last-child(2)", "n5 and n6 were lost")

	p.do(chromedp.Evaluate[chromedp.Void](`fetch = () => Promise.reject(new Error("cut off"))`))
	p.sees("#verdict", "No answer")
	p.sees("#history .note", "as of ")

	p = open(t, "#overview", withLog("[]"))
	p.sees("#events", "No events")
}

func TestConsoleShowsNewCounterValueWithoutReload(t *testing.T) {
	p := open(t, "#key/conv/live")
	p.sees("#gaps", "no number yet")
	p.do(chromedp.Evaluate[chromedp.Void](`void fetch("/v1/alloc", {method: "POST", body: '{"space":"conv","key":"live","n":7}'})`))
	p.sees("#big", "7")
	p.sees("#facts", "served by")
	p.find("uid", "abc")
	p.sees("#hint", "abc")
}

func seqctl(t *testing.T, token string, args ...string) string {
	t.Helper()
	c := exec.Command(filepath.Join(bin, "seqctl"), append([]string{"--server", sharedCluster.server, "--timeout", "30s"}, args...)...)
	c.Env = append(os.Environ(), "SEQ_TOKEN="+token)
	out, err := c.Output()
	if err != nil {
		t.Fatalf("seqctl %q: %v", args, err)
	}
	return strings.TrimSpace(string(out))
}

// startSmall starts a cluster for one test.
func startSmall(t *testing.T) *dev {
	needsBrowser(t)
	d := startDev("--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--stores", "1", "--allocs", "1")
	t.Cleanup(d.stop)
	return d
}

// addUser adds a user, and returns its token.
func (d *dev) addUser(t *testing.T, adminToken, name, role string) string {
	t.Helper()
	return d.seqctl(t, adminToken, "user", "add", name, "--role", role)
}

func (d *dev) seqctl(t *testing.T, token string, args ...string) string {
	t.Helper()
	return seqctl(t, token, append([]string{"--server", d.server}, args...)...)
}

// holds waits until a JavaScript expression is true.
func (p page) holds(expression string) {
	p.Helper()
	if err := chromedp.Do(p.ctx, chromedp.Poll[chromedp.Void](expression, chromedp.WithPollingTimeout(pageTimeout))); err != nil {
		p.Fatalf("%s: %v", expression, err)
	}
}

func TestConsolePromptsForTokenWhenLoginIsRequired(t *testing.T) {
	d := startSmall(t)
	token := d.addUser(t, "", "ann", "admin")
	p := d.open(t, "#overview")
	p.sees("#login p", "needs a login")
	p.sees("#login-help", "seqctl user add")
	p.do(chromedp.SendKeys(chromedp.CSS("#login input"), "wrong"))
	p.click("#login button")
	p.sees("#login p", "matches no user")
	p.do(chromedp.SendKeys(chromedp.CSS("#login input"), token))
	p.click("#login button")
	p.sees("#verdict", "served")
	if cookies := p.get(chromedp.Evaluate[string]("document.cookie")); cookies != "" {
		t.Errorf("a script can read %q", cookies)
	}
}
