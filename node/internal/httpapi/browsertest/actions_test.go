package browsertest

import "testing"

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
const fakeMigration = `{
	const ask = fetch;
	fetch = async (path, o) => {
		const a = await ask(path, o);
		if (!path.startsWith("v1/status")) return a;
		const s = await a.json();
		s.moves = [{id: "7", from: "s1", to: "s2", ranges: ["uid:0-1000"], state: "copying", keys: 500, keys_total: 1000, eta_seconds: 9}];
		return Response.json(s);
	};
}`

func TestConsoleShowsAndAbortsMigration(t *testing.T) {
	p := open(t, "#overview", fakeMigration)
	p.sees("#moves", "500 of about 1\u202f000 keys, 9 s left")
	p.click("#moves [data-abort]")
	p.sees("#ask", "set abort 7")
	p.click("#ask .main")
	p.sees("#done", "there is no move 7") // the real cluster does not know the fake migration
}

func TestConsoleReportsUnknownOutcomeOfUnansweredAction(t *testing.T) {
	p := open(t, "#overview")
	p.sees("#verdict", "served")
	p.run(`{ const ask = fetch; fetch = (path, o) => path.startsWith("v1/admin/") ? Promise.reject(new Error("cut off")) : ask(path, o); }`)
	p.click(`[data-alloc="a1"] button`)
	p.click("#ask .main")
	p.sees("#done", "may or may not have been done")
}
