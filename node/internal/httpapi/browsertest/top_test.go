package browsertest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// keepAllocating makes the page allocate from the given names for as long as it is open.
func (p page) keepAllocating(names ...string) {
	p.Helper()
	list, err := json.Marshal(names)
	if err != nil {
		p.Fatal(err)
	}
	p.run(`(async () => {
		for (;;) {
			await fetch("/v1/alloc", {method: "POST", body: JSON.stringify({space: "conv", keys: ` + string(list) + `})}).catch(() => {});
			await new Promise(done => setTimeout(done, 50));
		}
	})()`)
}

func TestTopViewShowsTheBusiestKeysAsText(t *testing.T) {
	p := open(t, "#top")
	const markup = `<img src=x onerror="window.ran=1">&amp;'/#%`
	p.keepAllocating(markup, markup, markup, "a\x1b[2J\u202eb", "👩\u200d💻a\u200db")
	p.sees(`[data-top="keys"] tbody tr:first-child`, markup)
	p.sees(`[data-top="keys"]`, `a\u{1b}[2J\u{202e}b`)
	p.sees(`[data-top="keys"]`, "👩\u200d💻"+`a\u{200d}b`)
	p.sees(`[data-top="spaces"]`, "conv")
	p.sees(`[data-top="users"]`, "anonymous")
	p.sees("#same", "top")
	if !p.get(chromedp.Evaluate[bool](`!window.ran && !document.querySelector("#busiest img")`)) {
		t.Error("a key became markup")
	}
	p.run(axe)
	p.checkAccessibility("the busiest keys")
	p.look("top")

	p.run(`window.focused = document.querySelector("#busiest a"); focused.focus()`)
	p.keepAllocating("another key") // The list must change.
	p.holds(`!focused.isConnected && document.activeElement.matches("#busiest a")`)

	// The script clicks, because each update replaces the link.
	p.do(chromedp.Poll[chromedp.Void](`[...document.querySelectorAll("#busiest a")].some(a => a.textContent.startsWith("<img") && !a.click())`, chromedp.WithPollingTimeout(pageTimeout)))
	p.sees("#facts", "served by")
	if shown := p.get(chromedp.Value(chromedp.CSS("#q"))); shown != markup {
		t.Errorf("the link leads to %q", shown)
	}
}

func TestTopViewListsSlowRequestsAsText(t *testing.T) {
	p := open(t, "#top")
	p.run(`{
		const ask = fetch, ended = new Date().toISOString();
		fetch = async (path, o) => path !== "v1/top" ? ask(path, o) : Response.json({...await (await ask(path, o)).json(), slow_omitted: 7, slow: [
			{ended, node: "a1", operation: "alloc", space: "chat", keys: 2, user: "<img>", result: "busy", total_ms: 412.3, cause: "stores", causes_ms: {stores: 400, other: 12.3}},
			{ended, node: "a2", total_ms: 250, cause: "pause", causes_ms: {pause: 250}},
		]});
	}`)
	p.sees(`[data-top="slow"] tbody tr:first-child`, "alloc of 2 keys in chat, by <img>: busy")
	p.sees(`[data-top="slow"] tbody tr:first-child`, "stores, 400 ms")
	p.sees(`[data-top="slow"] tbody tr:last-child`, "the process was paused")
	p.sees("#slow-note", "omitted 7 more")
	p.run(axe)
	p.checkAccessibility("the slow requests")
	p.look("top-slow")
}

func TestTopViewIsForOperatorsAndShowsRefusals(t *testing.T) {
	needsBrowser(t)
	d := startDev("--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--stores", "1", "--allocs", "1")
	t.Cleanup(d.stop)
	admin := d.addUser(t, "", "root", "admin")
	reader := d.addUser(t, admin, "viewer", "read")
	p := d.open(t, "#top")
	p.sees("#login p", "needs a login")
	p.logIn(reader)
	p.sees("#top-note", "this needs operate")
	p.run(`location.hash = "#overview"`)
	p.holds(`document.querySelector("#sets [data-rebalance]")?.disabled && document.querySelector("#verdict").textContent === "Every key is served"`)
	p.run(`location.hash = "#top"`)

	p.click("#account")
	p.sees("#login p", "needs a login")
	p.logIn(admin)
	p.run(`setInterval(() => fetch("/v1/alloc", {method: "POST", credentials: "omit", headers: {Authorization: "Bearer ` + reader + `"}, body: '{"key":"7"}'}), 100)`)
	p.sees(`[data-top="users"] tr:has(b)`, "viewer")
}

func TestOverviewShowsStoreWritesPerNumber(t *testing.T) {
	p := open(t, "#overview")
	p.keepAllocating("writes")
	p.do(chromedp.Poll[chromedp.Void](`Number(document.querySelector("#writes").textContent) >= 0`, chromedp.WithPollingTimeout(pageTimeout)))
	p.look("overview-writes")
	p.run(`{
		const ask = fetch, point = {requests_per_second: 1, errors_per_second: 0};
		fetch = (path, o) => path !== "v1/traffic" ? ask(path, o) : Promise.resolve(Response.json({time_ms: 1e6, window_ms: 3e5, missing: [], points: [
			{...point, time_ms: 1e6 - 9e4, numbers_per_second: 1, store_writes_per_second: 500},
			{...point, time_ms: 1e6 - 1e4, numbers_per_second: 30000, store_writes_per_second: 0},
			{...point, time_ms: 1e6 - 5e3, numbers_per_second: 10000, store_writes_per_second: 6},
		]}));
	}`)
	p.sees("#writes", "0.00015")
}

func TestKeyScreenEscapesANameAndStaysOutOfTheBusiestKeys(t *testing.T) {
	p := startSmall(t).open(t, "#key/conv/looked%E2%80%AEup")
	p.sees("#record", `conv looked\u{202e}up`)
	p.sees("#gaps", "no number yet")
	p.keepAllocating("busy")
	p.run(`location.hash = "#top"`)
	p.sees(`[data-top="keys"]`, "busy")
	if keys := p.get(chromedp.Text(chromedp.CSS(`[data-top="keys"]`))); strings.Contains(keys, "looked") {
		t.Errorf("the busiest keys are %q", keys)
	}
}
