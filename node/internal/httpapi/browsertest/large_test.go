package browsertest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// This script fakes the status of 1000 nodes in 100 Sets, with values that change every second.
const large = `{
	const ask = fetch;
	let t = 0;
	const status = () => (t++, {cluster: "large", cluster_id: "1", moves: [], advice: [], sets: Array.from({length: 100}, (_, i) => ({
		name: "s" + (i + 1), ranges: ["uid:" + i * 1e7 + "-" + (i + 1) * 1e7], served: true, sections: 1024, unowned: 0, moving: i % 10 ? 0 : 3,
		stores: [0, 1, 2].map(n => ({id: "s" + i + "-" + n, role: n ? "follower" : "leader", applied: t * 1000 - n, silent: false})),
		allocs: Array.from({length: 10}, (_, n) => ({id: "a" + (i * 10 + n), addr: "10.0.0.1:7100", state: "serving",
			sections: 102 + (t + n) % 2, keys: 1e5 + t, rate: 1e4 + (t * 7919 + n * 104729) % 1000, lease_ms: 1800})),
	}))});
	fetch = (path, o) => path.startsWith("v1/status") ? Promise.resolve(Response.json(status())) : ask(path, o);
}`

// renderCost is the CPU time that a page used. Unlike elapsed time, it does not depend on other
// load on the machine.
type renderCost struct {
	Paint   time.Duration // CPU time before the first contentful paint
	Longest time.Duration // CPU time of the longest main-thread task
}

func TestConsoleStaysResponsiveWithHundredSets(t *testing.T) {
	needsBrowser(t)
	p := sharedCluster.open(t, "healthz", large)
	l := p.traced(func() {
		p.do(chromedp.Navigate(sharedCluster.address+"#overview"), chromedp.WaitReady(chromedp.CSS(`[data-set="s100"]`)), chromedp.Sleep(2*time.Second))
		p.run(`document.querySelectorAll("#sets details").forEach(d => d.open = true)`)
		p.do(chromedp.WaitReady(chromedp.CSS(`[data-node="a999"]`)), chromedp.Sleep(3*time.Second))
	})
	bytes := p.get(chromedp.Evaluate[int](`[...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource").filter(e => e.name.includes("/console/"))]
		.reduce((total, e) => total + e.transferSize, 0)`))
	t.Logf("%d kB; of the processor %v for the first paint, and %v for the longest task", bytes/1000, l.Paint, l.Longest)
	if bytes == 0 || bytes > 300_000 || l.Paint > 200*time.Millisecond || l.Longest > 50*time.Millisecond {
		t.Error("want 300 kB, 200 ms and 50 ms at most")
	}
}

// This script makes the console pause for 50 ms after each Set, so that a new status always arrives
// before all Sets are painted.
const slowPainting = `{
	let now = 0;
	performance.now = () => now += 1000;
	const later = setTimeout;
	setTimeout = (run, ms) => later(run, Math.max(ms, 50));
}`

func TestSlowBrowserPaintsEverySet(t *testing.T) {
	needsBrowser(t)
	p := sharedCluster.open(t, "#overview", large, slowPainting)
	p.do(chromedp.Poll[chromedp.Void](`document.querySelector('[data-set="s100"] .total')?.textContent.endsWith("/s")`, chromedp.WithPollingTimeout(0)))
}

// This script changes the large cluster. Its Sets come in alphabetical order, as a node sends them, ten of them are
// down, and a migration of names has started.
const tenSetsDown = `{
	const ask = fetch;
	const move = {number: 1, time: new Date().toISOString(), event: "move", about: "s1 to s2", set: "s1", user: "ann",
		detail: "chat:0-9223372036854775808 conv:0-922…"};
	fetch = async (path, o) => {
		if (path.startsWith("v1/events")) return Response.json({events: path.endsWith("=0") ? [move] : []});
		if (!path.startsWith("v1/status")) return ask(path, o);
		const s = await (await ask(path, o)).json();
		for (const set of s.sets.slice(1, 11)) {
			set.served = false;
			s.advice.push({bad: true, what: "Set " + set.name + " has no leader", why: "Start it.", command: "seqctl status", set: set.name});
		}
		s.sets.sort((x, y) => x.name < y.name ? -1 : 1);
		return Response.json(s);
	};
}`

func TestConsoleSummarizesManySets(t *testing.T) {
	p := open(t, "#overview", large, tenSetsDown)
	p.sees("#verdict", "Sets s2, s3, s4, and 7 more are not served")
	p.sees("#problems", "Set s2 has no leader, and 9 more like this")
	p.sees("#events", "50% of chat, and more")
	shown := p.get(chromedp.Evaluate[string](`document.querySelectorAll(".problem").length + " " + document.querySelectorAll("#sets > details")[1].dataset.set`))
	if shown != "1 s2" {
		t.Errorf("the number of problems and the second Set are %q", shown)
	}
}

// This script changes the large cluster to twenty Sets of one node each, of which one is lost.
const oneOfTwentyLost = `{
	const ask = fetch;
	fetch = async (path, o) => {
		if (!path.startsWith("v1/status")) return ask(path, o);
		const s = await (await ask(path, o)).json(), share = 2n ** 64n / 20n;
		s.sets = s.sets.slice(0, 20).map((set, i) => ({
			...set, moving: 0, facts: {tolerated_failures: 0}, stores: set.stores.slice(0, 1), allocs: set.allocs.slice(0, 1),
			ranges: [...set.ranges, ...["chat", "conv"].map(space => space + ":" + share * BigInt(i) + "-" + share * BigInt(i + 1))],
		}));
		Object.assign(s.sets[11], {served: false, facts: {}, stores: [{id: "10.100.200.12:7110", role: "follower", silent: true}]});
		s.advice.push({bad: true, set: "s12", what: "Set s12 has no quorum: 1 of 1 stores are unreachable (10.100.200.12:7110)",
			why: "Its keys are not served once the leases expire. Start the stores; service resumes when a majority is up. " +
				"If their data is gone, use seqsvr recover as in \"Recover lost data\" in docs/operate/recovery.md.",
			command: "systemctl start seqsvr # or seqsvr run --config seqsvr.yaml; with separate tiers: storesvr"});
		return Response.json(s);
	};
}`

func TestConsoleKeepsAnOutageAmongManySetsReadable(t *testing.T) {
	p := open(t, "#overview", large, oneOfTwentyLost)
	p.do(chromedp.EmulateViewport(1400, 900))
	p.sees("#common", "Sets s1, s2, s3, and 16 more tolerate no failure")
	p.sees(`[data-set="s12"] .stores`, "unreachable")
	p.sees(`[data-set="s20"] summary`, "5% of conv")
	for what, script := range map[string]string{
		"the command is below the explanation": `box(".problem .mend").top >= box(".problem div").bottom`,
		"a long address has a line of its own": `box(".dead .stores li span").top >= box(".dead .stores li b").bottom`,
		"no share is cut off":                  `all("#sets summary .small").every(el => el.scrollWidth <= el.clientWidth)`,
		"the Sets do not repeat the note":      `!all("#sets .note").some(el => el.textContent.includes("tolerates"))`,
	} {
		const helpers = `const all = q => [...document.querySelectorAll(q)], box = q => all(q)[0].getBoundingClientRect();`
		if !p.get(chromedp.Evaluate[bool]("{" + helpers + script + "}")) {
			t.Errorf("want that %s", what)
		}
	}
	p.look("many-sets-outage")
}

// TestMeasureConsoleCPUCosts prints a cluster's CPU usage with and without an open console:
// FIGURES=1 go test -run Costs -v .
func TestMeasureConsoleCPUCosts(t *testing.T) {
	if os.Getenv("FIGURES") == "" {
		t.Skip("FIGURES=1 measures for a minute")
	}
	needsBrowser(t)
	const turns, turn = 3, 10 * time.Second
	var idle, watched time.Duration
	for range turns {
		idle += sharedCluster.processorTime(t, turn)
		p := open(t, "#overview")
		p.sees("#verdict", "served")
		watched += sharedCluster.processorTime(t, turn)
		p.do(chromedp.Navigate("about:blank"))
	}
	share := func(d time.Duration) float64 { return 100 * d.Seconds() / (turns * turn).Seconds() }
	t.Logf("idle %.2f %% of a core, with a console open %.2f %%: it costs %.2f %%", share(idle), share(watched), share(watched-idle))
}

// processorTime sleeps for the given duration, and returns the CPU time that the cluster's process
// used during it.
func (d *dev) processorTime(t *testing.T, while time.Duration) time.Duration {
	t.Helper()
	used := func() time.Duration {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", d.process.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		var user, system time.Duration // in hundredths of a second
		if _, err := fmt.Sscan(strings.Join(strings.Fields(string(text))[13:15], " "), &user, &system); err != nil {
			t.Fatal(err)
		}
		return (user + system) * 10 * time.Millisecond
	}
	before := used()
	time.Sleep(while)
	return used() - before
}
