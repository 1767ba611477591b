package browsertest

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

func TestTheConsoleWorksUnderAPathPrefix(t *testing.T) {
	needsBrowser(t)
	target, err := url.Parse(sharedCluster.address)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(http.StripPrefix("/tools/seq", httputil.NewSingleHostReverseProxy(target)))
	t.Cleanup(proxy.Close)
	p := (&dev{address: proxy.URL + "/tools/seq/"}).open(t, "#overview")
	p.sees("#verdict", "served")
	p.sees("#plots", "Requests")
	seqctl(t, "", "--space", "conv", "alloc", "prefixed", "-n", "41")
	p.run(`location.hash = "#key/conv/prefixed"`)
	p.sees("#big", "41")
	p.sees("#facts", "served by")
}

func TestLinksLeadToKeysWithSlashesAndWhiteSpace(t *testing.T) {
	p := open(t, "#key")
	for i, name := range []string{"two\nlines", "/path", " padded "} {
		count := strconv.Itoa(701 + i)
		seqctl(t, "", "--space", "conv", "advance", name, "--to", count)
		p.run(`location.hash = "#key/conv/` + url.PathEscape(name) + `"`)
		p.sees("#big", count)
	}
}

func TestCommandsCopiedFromConsoleQuoteKeysForTheShell(t *testing.T) {
	p := open(t, "#key")
	for _, name := range []string{"room; echo $(id)", "it's `a` \"b\" \\ $& !x *", "--help", "a\x03b\x1b[201~", "群 1"} {
		p.run(`location.hash = "#key/conv/` + url.PathEscape(name) + `"`)
		p.sees("#same", "route")
		line := p.get(chromedp.Poll[string](`document.querySelector("#q").value === decodeURIComponent("` + url.PathEscape(name) + `") && document.querySelector("#same [data-copy]").dataset.copy`))
		out, err := exec.Command("bash", "-c", `seqctl() { printf '<%s>' "$@"; }; `+line).Output()
		want := "<route><" + name + ">"
		if name[0] == '-' {
			want = "<route><--><" + name + ">"
		}
		if err != nil || !strings.HasSuffix(string(out), want) || strings.ContainsAny(line, "\x03\x1b") {
			t.Errorf("%q runs as %q, %v; want %q", line, out, err, want)
		}
	}
}

func TestConsoleShowsErrorRateAsUnknownDuringOutage(t *testing.T) {
	p := open(t, "#overview", `{
		const ask = fetch;
		fetch = async (path, o) => {
			const answer = await ask(path, o), body = await answer.json();
			if (path === "v1/status") body.sets[0].served = !window.down;
			if (path === "v1/traffic") body.points = [{time_ms: body.time_ms, requests_per_second: 0, errors_per_second: 0}];
			return Response.json(body);
		};
	}`)
	const errors = `[data-plot="errors_per_second"] figcaption`
	p.sees(errors, "0/s")
	p.run(`window.down = true`)
	p.sees(errors, "unknown")
	p.sees("#plots-note", "are not counted")
	p.run(`window.down = false`)
	p.sees(errors, "0/s")
	p.run(`fetch = () => Promise.reject(new Error("cut off")); 0`)
	p.sees(errors, "unknown")
}

func TestConsoleMarksAStoreThatCannotWrite(t *testing.T) {
	p := open(t, "#overview", `{
		const ask = fetch;
		fetch = async (path, o) => {
			const body = await (await ask(path, o)).json();
			if (path === "v1/status") body.sets[0].stores[0].disk = "stalled";
			return Response.json(body);
		};
	}`)
	p.sees("[data-store].silent", "cannot write")
}

func TestCopySaysWhatItHasDone(t *testing.T) {
	p := open(t, "#overview", `Object.defineProperty(navigator, "clipboard", {writable: true})`)
	p.sees("#verdict", "served")
	p.click("#same button")
	p.holds(`document.querySelector("#same button").textContent === "Selected" && getSelection().toString() === document.querySelector("#same button").dataset.copy`)
	p.run(`navigator.clipboard = {writeText: async text => window.copied = text}`)
	p.click("#same button")
	p.holds(`document.querySelector("#same button").textContent === "Copied" && window.copied === document.querySelector("#same button").dataset.copy`)
}
