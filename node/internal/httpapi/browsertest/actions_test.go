package browsertest

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestConsoleRebalancesSections(t *testing.T) {
	p := open(t, "#overview")
	p.sees("#verdict", "served")
	p.click(`#sets [data-rebalance="s1"]`)
	p.sees("#ask", "rebalance")
	p.click("#ask .main")
	p.sees("#done", "sections")
	p.sees("#events", ": rebalance")
}

// fakeMigration is a script that adds a fake migration to the page's status, because a real one
// finishes too quickly to abort.
var fakeMigration = withStatus(`s.moves = [{id: "7", from: "s1", to: "s2", ranges: ["uid:0-1000"], state: "copying", keys: 500, keys_total: 1000, eta_seconds: 9}]`)

func TestConsoleShowsAndAbortsMigration(t *testing.T) {
	p := open(t, "#overview", fakeMigration)
	p.sees("#moves", "500 of about 1\u202f000 keys, 9 s left")
	p.click("#moves [data-abort]")
	p.sees("#ask", "set abort 7")
	p.click("#ask .main")
	p.sees("#done", "there is no move 7") // the real cluster does not know the fake migration
}

// withStatus returns a script that runs a statement on each status, which is named s.
func withStatus(statement string) string {
	return `{
		const ask = fetch;
		let round = 0;
		fetch = async (path, o) => {
			const a = await ask(path, o);
			if (!path.startsWith("v1/status")) return a;
			const s = await a.json();
			round++;
			` + statement + `;
			return Response.json(s);
		};
	}`
}

func TestAbortKeepsTheFocusWhileTheMigrationAdvances(t *testing.T) {
	p := open(t, "#overview", withStatus(`s.moves = [{id: "7", from: "s1", to: "s2", ranges: ["uid:0-1000"], state: "sealed", keys: round, keys_total: 1000}]`))
	p.sees("#moves", "handing over a chunk")
	p.run(`window.abort = document.querySelector("[data-abort]"); abort.focus(); window.before = document.querySelector("#moves p").textContent`)
	p.holds(`document.querySelector("#moves p").textContent !== before`)
	if !p.get(chromedp.Evaluate[bool](`document.activeElement === abort`)) {
		t.Error("the update has replaced the button")
	}
}

func TestAStoreThatReportsNoProgressIsNotCalledBehind(t *testing.T) {
	p := open(t, "#overview", withStatus(`s.sets[0].stores.find(n => n.role !== "leader").applied = 0`))
	p.sees(".stores", "no answer")
}

func TestRebalanceSaysThatItsCommandCoversEverySet(t *testing.T) {
	p := open(t, "#overview", withStatus(`s.sets.push({...s.sets[0], name: "s2", allocs: s.sets[0].allocs.map(n => ({...n, id: "x" + n.id}))})`))
	p.click(`#sets [data-rebalance="s2"]`)
	p.sees("#ask", "The button rebalances only s2")
}

func TestConsoleReportsUnknownOutcomeOfUnansweredAction(t *testing.T) {
	p := open(t, "#overview")
	p.sees("#verdict", "served")
	p.run(`{ const ask = fetch; fetch = (path, o) => path.startsWith("v1/admin/") ? Promise.reject(new Error("cut off")) : ask(path, o); }`)
	p.click(`[data-alloc="a1"] button`)
	p.click("#ask .main")
	p.sees("#done", "may or may not have been done")
}
