package browsertest

import (
	"fmt"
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
	p.holds(`[...document.querySelectorAll("#phone0 .foreign .n")].map(n => n.textContent).join() === "2,3,4"`)
	seqctl(t, "", append(strings.Fields(command)[1:], "-n", "100")...)
	p.click("#phone0 form button")
	p.sees("#phone0 .chat", "7 to 106 taken by another client")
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

// Another view is shown while the node returns and is drained, so the demonstration never sees it take sections.
func TestChatDemoGoesOnAfterTheUnpluggedNodeIsDrained(t *testing.T) {
	needsBrowser(t)
	d := startDev("--stores", "1", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	t.Cleanup(d.stop)
	p := d.open(t, "#try")
	p.sendFirstMessage()
	node := p.get(chromedp.Text(chromedp.CSS(".machine.serves b")))
	p.click("#plug")
	p.sees("#service", "no power")
	p.run(`location.hash = "#overview"`)
	p.sees("#events", "was lost")
	p.click(`[data-alloc="` + node + `"] button`)
	p.click("#ask .main")
	p.sees("#done", "is drained")
	p.run(`location.hash = "#try"`)
	p.holds(`!document.querySelector("#plug").disabled && !document.querySelector("#service").textContent.includes("no power")`)
}

func TestChatDemoKeepsItsMessageIfTheKillRequestFails(t *testing.T) {
	p := open(t, "#try")
	p.sendFirstMessage()
	p.run(`{ const ask = fetch; fetch = (path, o) => path === "v1/dev/kill" ? Promise.reject(new TypeError("Failed to fetch")) : ask(path, o); }`)
	p.click("#kill")
	p.sees("#say", "may not have happened")
	p.click("#phone0 form button")
	p.holds(`[...document.querySelectorAll("#phone1 .chat .n")].map(n => n.textContent).join() === "1,2,3" && !document.querySelector(".chat .foreign, .chat .lost")`)
}

func TestChatDemoConcludesWhileTheChatGoesOn(t *testing.T) {
	for view, conclusion := range map[string]string{"#try": "No number is skipped", "?kind=ordinary#try": "It declares the gap"} {
		p := startSmall(t).open(t, view)
		p.sendFirstMessage()
		p.click("#plug")
		p.run(`setInterval(() => document.querySelector("#phone1 form button").click(), 300)`)
		p.sees("#say", conclusion)
		count := p.get(chromedp.Evaluate[int](`document.querySelectorAll("#phone0 .chat li").length`))
		p.holds(fmt.Sprintf(`document.querySelectorAll("#phone0 .chat li").length > %d && document.querySelector("#say").textContent.includes(%q)`, count+1, conclusion))
	}
}

func TestChatDemoCatchesUpAfterAnotherViewWasShown(t *testing.T) {
	needsBrowser(t)
	d := startDev("--chat", "--stores", "1", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	t.Cleanup(d.stop)
	p := d.open(t, "#try")
	p.sendFirstMessage()
	const send = `document.querySelector("#phone0 form button").click();`
	p.run(strings.Repeat(send, 14))
	p.holds(`document.querySelectorAll(".chat li:not(.draft, .lost)").length === 30`)
	p.click("#plug")
	p.run(`location.hash = "#overview"`)
	p.sees("#problems", "returns by itself")
	p.run(send + send)
	p.holds(`document.querySelectorAll(".chat li:not(.draft, .lost)").length === 36 && document.querySelector("#say").textContent.includes("No number is skipped")`)
	p.sees("#events", "was lost")
	p.holds(`!document.querySelector("#problems").textContent.includes("by itself")`)
	// The time for reading the conclusion passes on the other view.
	p.run(`{ const now = Date.now; Date.now = () => now() + 6000; }`)
	p.run(`location.hash = "#try"`)
	p.holds(`[...document.querySelectorAll(".chat")].every(chat => chat.scrollTop > 0 && chat.scrollHeight - chat.scrollTop - chat.clientHeight < 2)`)
	p.sees("#say", "No number is skipped")
}
