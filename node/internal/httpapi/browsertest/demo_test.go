package browsertest

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func (p page) sendFirstMessage() {
	p.Helper()
	p.sees("#service", "serves")
	p.click("#phone0 form button")
	p.sees("#say", "It got 1")
}

func TestChatDemoGoesOnAfterAnotherClientHasTakenNumbers(t *testing.T) {
	p := open(t, "#try")
	p.sendFirstMessage()
	command := p.get(chromedp.Text(chromedp.CSS("#same code")))
	seqctl(t, "", append(strings.Fields(command)[1:], "-n", "3")...)
	p.do(chromedp.SetValue(chromedp.CSS("#phone0 input"), strings.Repeat("wide ", 12)))
	p.click("#lose")
	p.sees("#say", "recovered")
	p.sees("#phone1 .chat", "taken by another client")
	p.sees("#phone0 header", "complete")
	p.holds(`[...document.querySelectorAll(".chat .b")].every(b => b.scrollWidth <= b.clientWidth)`)
	p.look("demo-other-client")
}

func TestChatDemoPullsThePlugWithoutASpareNode(t *testing.T) {
	p := startSmall(t).open(t, "#try")
	p.sendFirstMessage()
	p.click("#plug")
	p.sees("#say", "is back, and continues at 2")
	p.click("#phone0 form button")
	p.sees("#say", "Send a message")
	p.holds(`!document.querySelector("#plug").disabled`)
}

func TestChatDemoStartsAgainWithANewCluster(t *testing.T) {
	needsBrowser(t)
	flags := []string{"--stores", "1", "--allocs", "1", "--listen", testenv.FreeAddr(t), "--http", testenv.FreeAddr(t)}
	d := startDev(flags...)
	defer func() { d.stop() }()
	p := d.open(t, "#try")
	p.sendFirstMessage()
	p.click("#phone0 form button")
	p.sees("#phone1 .chat", "Where?")
	d.stop()
	p.click("#phone0 form button")
	p.sees("#say", "Retrying")
	d = startDev(flags...)
	p.sees("#say", "It got 1")
	p.holds(`[...document.querySelectorAll(".chat")].every(chat => chat.children.length === 1 && chat.textContent.includes("Luigi"))`)
}
