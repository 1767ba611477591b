package browsertest

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// isOnScreen waits until all elements that match the selector can be seen without scrolling.
func (p page) isOnScreen(selector string) {
	p.Helper()
	p.holds(fmt.Sprintf(`[...document.querySelectorAll(%q)].map(el => el.getBoundingClientRect())
		.filter(r => r.height && r.top > -1 && r.bottom < innerHeight + 1 && r.right <= innerWidth).length === document.querySelectorAll(%[1]q).length`, selector))
}

func TestConsoleFitsAPhone(t *testing.T) {
	needsBrowser(t)
	d := startDev("--stores", "1", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	t.Cleanup(d.stop)
	token := d.addUser(t, "", "the-engineer-on-call", "admin")
	p := d.open(t, "#try")
	p.do(chromedp.EmulateViewport(390, 720))
	p.sees("#login p", "needs a login")
	p.logIn(token)
	p.sees("#service", "serves")
	p.isOnScreen(".phone input, #faults button")

	p.do(chromedp.EmulateViewport(360, 720))
	p.run(`location.hash = "#overview"`)
	p.sees("#account", "Log out")
	p.holds(`document.querySelector("#theme").getBoundingClientRect().top < document.querySelector(".brand").getBoundingClientRect().bottom`)
	p.click(`[data-alloc="a2"] button`)
	p.click("#ask .main")
	p.sees("#done", "is drained")
	p.isOnScreen("#done")
	p.sees(`[data-alloc="a2"]`, "drained")
	p.holds(`document.documentElement.scrollWidth <= 360`)
	p.look("phone")
}
