package browsertest

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// openProduction starts three nodes, and logs in at the console of the first one.
func openProduction(t *testing.T, view string) (*production, page) {
	needsBrowser(t)
	c := initProduction(t)
	for i := range c.nodes {
		c.start(i)
	}
	token := c.addUser("operate")
	p := (&dev{address: c.console(0)}).open(t, view)
	p.sees("#login p", "needs a login")
	p.logIn(token)
	p.sees("#pulse", "Live")
	return c, p
}

func (c *production) console(i int) string { return "https://" + c.hosts[i] + ":17180/" }

// awaitAnswer waits until a node answers a request with the cookie in the given way.
func (c *production) awaitAnswer(i int, cookie, status string) {
	c.Helper()
	testenv.Eventually(c, time.Minute, "HTTP status "+status, func() bool {
		return status == c.shell("curl -s -o /dev/null -w '%{http_code}' --cacert admin/ca.crt --cookie '"+cookie+"' "+c.console(i)+"v1/status || true")
	})
}

func TestNoNodeAcceptsACookieAfterTheLogout(t *testing.T) {
	testenv.NeedPrograms(t, "curl")
	c, p := openProduction(t, "#overview")
	saved := p.call(network.GetCookies, network.GetCookiesParams{}).Cookies[0]
	cookie := saved.Name + "=" + saved.Value
	for i := range c.nodes {
		c.awaitAnswer(i, cookie, "200")
	}
	p.click("#account")
	p.sees("#login p", "needs a login")
	c.stop(2, os.Interrupt)
	c.start(2)
	for i := range c.nodes {
		c.awaitAnswer(i, cookie, "401")
	}
}

func TestConsoleGoesLiveAgainAfterItsOwnNodeRestarts(t *testing.T) {
	c, p := openProduction(t, "#overview")
	c.stop(0, os.Interrupt)
	p.sees("#verdict", "No answer")
	p.click("#account")
	p.sees("#still-in", "still logged in")
	p.click("#still-in button")
	c.start(0)
	p.sees("#verdict", "Every key is served")
	p.sees("#pulse", "Live")
	p.sees("#account", "Log out ann")
	p.holds(`!document.querySelector("dialog[open]")`)
}

func TestConsoleOffersALoginAfterARestartWithoutAQuorum(t *testing.T) {
	c, p := openProduction(t, "#overview")
	token := c.shell(". ./admin/env; seqctl user add bob --role read")
	c.stop(1, os.Kill)
	c.stop(2, os.Kill)
	p.sees("#problems", "has no quorum")
	p.click("#account")
	p.sees("#login p", "could not store")

	c.stop(0, os.Kill)
	c.start(0)
	c.shell("until seqsvr health --config n1/seqsvr.yaml 2>&1 | grep 'not ready'; do sleep 0.2; done")
	p.do(chromedp.Reload())
	p.sees("#login p", "no contact with its stores")
	p.logIn(token)
	p.sees("#problems", "has no quorum")
}

func TestConsoleTellsAnEndedLoginFromAnOutage(t *testing.T) {
	d := startSmall(t)
	admin := d.addUser(t, "", "root", "admin")
	token := d.addUser(t, admin, "ann", "operate")
	loggedIn := func() page {
		p := d.open(t, "#overview")
		p.sees("#login p", "This cluster needs a login.")
		p.logIn(token)
		p.sees("#account", "Log out ann")
		return p
	}
	expectEnded := func(p page) {
		p.sees("#login p", "You were logged out")
		p.sees("#verdict", "You were logged out")
		p.holds(`!document.querySelector("#problems").textContent && document.querySelector("#account").hidden`)
	}
	p := loggedIn()
	loggedIn().click("#account")
	expectEnded(p)
	p.logIn(token)
	p.sees("#verdict", "Every key is served")
	d.seqctl(t, admin, "user", "remove", "ann")
	expectEnded(p)
}

// To the first node, two frozen peers look like a partition: their connections stay open, and nothing arrives.
func TestConsoleOfAPartitionedNodeShowsNothingAsCurrent(t *testing.T) {
	c, p := openProduction(t, "#key/chat/room")
	c.shell(". ./admin/env; seqctl --space chat alloc room -n 7")
	p.showsOnly("7")
	signalPeers := func(s os.Signal) {
		for _, node := range c.nodes[1:] {
			testenv.Must(t, node.Process.Signal(s))
		}
	}
	signalPeers(syscall.SIGSTOP)
	p.sees("#asof", "unavailable: no node serves it")
	p.sees("#pulse", "s old")
	p.run(`location.hash = "#overview"`)
	p.sees("#verdict", "not served")
	signalPeers(syscall.SIGCONT)
	p.sees("#verdict", "Every key is served")
}

func TestConsoleOfADeadNodeLeadsToTheOthers(t *testing.T) {
	c, p := openProduction(t, "#overview")
	p.sees("#verdict", "Every key is served")
	c.stop(0, os.Kill)
	p.sees("#verdict", "No answer")
	command := p.get(chromedp.Evaluate[string](`document.querySelector("#problems code").textContent`))
	if out := c.shell(". ./admin/env; " + command + " || true"); !strings.Contains(out, "leader") {
		t.Errorf("%s prints %q", command, out)
	}
	p.holds(`[...document.querySelectorAll("#problems a")].map(a => a.href).join() === "` + c.console(1) + "#overview," + c.console(2) + `#overview"`)
}

func TestConsoleSaysThatItsNodeNeverAnswered(t *testing.T) {
	p := open(t, "#overview", `fetch = () => Promise.reject(new TypeError("Failed to fetch"))`)
	p.sees("#verdict", "No answer")
	p.sees("#problems", "not responding")
}
