package browsertest

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// axe is the axe-core accessibility checker.
//
//go:embed testdata/axe.min.js
var axe string

const audit = `axe.run(document, {resultTypes: ["violations"]}).then(r => r.violations.filter(v => v.impact === "serious" || v.impact === "critical")
	.map(v => v.id + ": " + v.nodes.map(n => n.target + " " + n.failureSummary).join("; ")).join("\n"))`

func (p page) checkAccessibility(state string) {
	p.Helper()
	if found := p.get(chromedp.Evaluate[string](audit, chromedp.EvalAwaitPromise)); found != "" {
		p.Errorf("%s:\n%s", state, found)
	}
}

func (p page) run(script string) {
	p.Helper()
	p.do(chromedp.Evaluate[chromedp.Void](script + ";0"))
}

// noQuorum is a script that fakes a status in which only one store is reachable and the leases have
// expired.
const noQuorum = `{
	const ask = fetch;
	fetch = async (path, o) => {
		const a = await ask(path, o);
		if (!path.startsWith("v1/status")) return a;
		const s = await a.json(), set = s.sets[0];
		set.served = false;
		for (const n of set.stores) { n.role = "follower"; n.silent = n !== set.stores[0]; }
		for (const n of set.allocs) n.state = "unknown";
		s.advice = [{bad: true, what: "Set s1 has no leader", why: "Two of three stores are silent.", command: "seqctl status", set: "s1"}];
		return Response.json(s);
	};
}`

func TestConsoleHasNoSeriousAccessibilityViolations(t *testing.T) {
	for _, look := range []struct {
		scheme string
		width  int64
	}{{"light", 1280}, {"dark", 390}} {
		t.Run(look.scheme, func(t *testing.T) {
			emulate := func(p page) {
				p.do(chromedp.EmulateViewport(look.width, 800))
				p.prefers(look.scheme, true)
			}
			p := open(t, "#try")
			emulate(p)
			p.run(axe)
			p.sees("#service", "serves")
			p.click("#phone0 form button")
			p.sees("#say", "It got")
			p.checkAccessibility("two phones")
			p.run(`location.hash = "#key/uid/42"`)
			p.sees("#facts", "served by")
			p.checkAccessibility("a key")
			p.run(`location.hash = "#overview"`)
			p.sees("#verdict", "served")
			p.sees("#events", "joined")
			p.checkAccessibility("overview")
			p.click(`[data-alloc="a2"] button`)
			p.sees("#ask", "drain a2")
			p.checkAccessibility("a question")
			p.click("#ask .acts button")
			p.run(`fetch = () => Promise.reject(new Error("cut off"))`)
			p.sees("#verdict", "No answer")
			p.checkAccessibility("stale")
			p.run(`location.hash = "#key/uid/42"`)
			p.sees("#asof", "unavailable")
			p.checkAccessibility("a stale key")

			p = open(t, "#overview", noQuorum)
			emulate(p)
			p.run(axe)
			p.sees("#verdict", "not served")
			p.sees("#problems", "has no leader")
			p.checkAccessibility("no quorum")
		})
	}
}

// addEndMarkers is a script that adds a button at each end of the page and focuses the first, so that
// a test can tab through all controls without leaving the page. A tab past the last control moves
// the focus to the browser, which blurs the page asynchronously, possibly after the next key press.
const addEndMarkers = `{
	const button = textContent => Object.assign(document.createElement("button"), {textContent});
	document.body.prepend(button("start of page"));
	document.body.append(button("end of page"));
	document.body.firstChild.focus();
}`

// Every control must be reachable without a mouse, and show a visible focus.
func TestConsoleIsUsableByKeyboard(t *testing.T) {
	p := open(t, "#overview")
	p.sees(`[data-alloc="a2"]`, "Drain")
	// Avoid chromedp.KeyEvent, which could also type the "/" shortcut into the search field.
	p.call(input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: "/", Text: "/"})
	p.call(input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyUp, Key: "/"})
	p.do(chromedp.WaitReady("#q:focus"), chromedp.KeyEvent("tabbed\r"))
	p.sees("#record", "conv tabbed")
	p.run(`location.hash = "#overview"`)
	p.sees("#verdict", "served")
	p.run(addEndMarkers)
	reached := map[string]bool{}
	for presses := 0; !reached["end of page"]; presses++ {
		if presses == 40 {
			t.Fatalf("tabbing does not reach the end of the page, only %v", reached)
		}
		p.do(chromedp.KeyEvent("\t"))
		at := p.get(chromedp.Evaluate[string](`{
			const a = document.activeElement;
			getComputedStyle(a).outlineStyle === "none" ? "unseen: " + a.outerHTML : (a.getAttribute("aria-label") || a.textContent).trim();
		}`))
		if strings.HasPrefix(at, "unseen") && !strings.Contains(at, "<body") {
			t.Errorf("the focus is not visible: %s", at)
		}
		reached[at] = true
	}
	for _, want := range []string{"seqsvr dev", "Overview", "Drain a1", "Drain a2", "Rebalance Set s1", "Copy"} {
		if !reached[want] {
			t.Errorf("tabbing does not reach %q, only %v", want, reached)
		}
	}
}
