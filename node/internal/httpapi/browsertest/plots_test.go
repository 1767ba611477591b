package browsertest

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestTrafficChartIncludesHistoryFromBeforePageLoad(t *testing.T) {
	p := open(t, "#key")
	p.run(`Promise.all(["7", "not a uid"].map(key => fetch("/v1/alloc", {method: "POST", body: JSON.stringify({key})})))
		.then(() => { location.hash = "#overview"; }); 0`)
	for _, field := range []string{"requests_per_second", "errors_per_second", "p99_ms"} {
		p.do(chromedp.WaitReady(chromedp.CSS(`[data-plot="` + field + `"] svg:not([aria-label$="peak 0/s"], [aria-label$="peak 0 ms"]) path[d^="M"]`)))
	}
	p.run(`{ const ask = fetch; fetch = (path, o) => path === "v1/traffic" ? Promise.reject(new Error("cut off")) : ask(path, o); }`)
	p.sees("#plots-note", "could not be updated")
}
