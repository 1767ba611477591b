package browsertest

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

// showsOnly checks that the big number is exactly the given one.
func (p page) showsOnly(number string) {
	p.Helper()
	p.holds(`document.querySelector("#big")?.textContent.replaceAll("\u202f", "") === "` + number + `"`)
}

func (p page) find(space, name string) {
	p.Helper()
	p.run(fmt.Sprintf(`document.querySelector("#space").value = %q; document.querySelector("#q").value = %q`, space, name))
	p.click("#find button")
}

func TestKeyScreenShowsTheNumberAfterALoginAndAfterItExpires(t *testing.T) {
	d := startSmall(t)
	d.seqctl(t, "", "--space", "conv", "alloc", "room", "-n", "30")
	token := d.addUser(t, "", "ann", "admin")
	p := d.open(t, "#key/conv/room")
	p.sees("#login p", "needs a login")
	p.holds(`document.querySelector("#pulse").textContent !== "Live" && !document.querySelector("#gaps").textContent`)
	p.logIn(token)
	p.showsOnly("30")
	p.sees("#pulse", "Live")
	p.holds(`!document.querySelector("#tape time")`)

	p.call(network.ClearBrowserCookies, cdp.Empty{}) // The browser does that when the login expires.
	p.holds(`document.querySelector("#login").open`)
	d.seqctl(t, token, "--space", "conv", "alloc", "room", "-n", "5")
	p.sees("#pulse", "s old")
	p.sees("#asof", "as of")
	p.logIn(token)
	p.showsOnly("35")
	p.sees("#pulse", "Live")
}

func TestKeyScreenIsNotLiveWhileTheKeyIsUnavailable(t *testing.T) {
	// Only the reads of the key fail, as they do on a node whose Set has no quorum.
	p := open(t, "#key/conv/outage", `{
		const ask = fetch;
		window.down = true;
		fetch = (path, o) => !window.down || !/^v1.(current|gaps)/.test(path) ? ask(path, o)
			: Promise.resolve(Response.json({kind: "not_ready", status: 503, detail: "no quorum"}, {status: 503}));
	}`)
	seqctl(t, "", "--space", "conv", "alloc", "outage", "-n", "10")
	p.sees("#asof", "no node serves it")
	p.holds(`document.querySelector("#asof").title === "no quorum"`)
	p.sees("#pulse", "No data")
	p.holds(`!document.querySelector("#gaps").textContent`)
	p.run(`window.down = false`)
	p.showsOnly("10")

	p.run(`window.down = true`)
	p.sees("#pulse", "s old")
	p.sees("#asof", "as of")
	seqctl(t, "", "--space", "conv", "alloc", "outage", "-n", "5")
	p.run(`window.down = false`)
	p.showsOnly("15")
	p.sees("#pulse", "Live")
}

func TestKeyScreenFindsAnyNameAndRoundsNoNumber(t *testing.T) {
	p := open(t, "#key/conv/100%")
	p.sees("#record", "conv 100%")
	p.sees("#pulse", "Live")
	for name, number := range map[string]string{"edge ": "801", "edge": "802", "team room": "803", "a/b": "804", "huge": "9007199254740993"} {
		seqctl(t, "", "--space", "conv", "advance", name, "--to", number)
	}
	p.run(`location.hash = "#key/conv/edge%20"`)
	p.showsOnly("801")
	p.run(`document.querySelector("#big").textContent = ""`)
	p.click("#find button")
	p.showsOnly("801")
	p.find("conv", "edge")
	p.showsOnly("802")
	p.find("conv", "edge ")
	p.showsOnly("801")
	p.find("cnov", "edge")
	p.sees("#hint.wrong", "cnov")
	p.holds(`!document.querySelector("#record").textContent`)
	p.find("", "team room")
	p.showsOnly("803")
	p.find("", "a/b")
	p.showsOnly("804")
	p.find("conv", "huge")
	p.showsOnly("9007199254740993")
	p.sees("#gaps", "740\u202f993")

	p.do(chromedp.EmulateViewport(390, 800))
	p.run(`location.hash = "#key/conv/" + "long".repeat(30)`)
	p.showsOnly("0")
	p.holds(`document.documentElement.scrollWidth <= 390`)
	p.run(`document.querySelector("#q").value = ""`)
	p.click("#find button")
	p.holds(`!document.querySelector("#record").textContent`)
}

func TestThemeSurvivesAReload(t *testing.T) {
	p := open(t, "#key")
	p.sees("#pulse", "Live")
	p.click("#theme")
	p.do(chromedp.Reload())
	p.holds(`document.documentElement.style.colorScheme !== ""`)
}
