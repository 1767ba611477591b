package browsertest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// TestWriteScreenshotsOfAllViews saves a screenshot of each view and state for visual review:
// LOOKS=DIR go test -run Screenshots .
func TestWriteScreenshotsOfAllViews(t *testing.T) {
	dir := os.Getenv("LOOKS")
	if dir == "" {
		t.Skip("LOOKS=DIR writes pictures there")
	}
	for _, look := range []struct {
		name, scheme string
		width        int64
	}{{"light", "light", 1280}, {"dark", "dark", 1280}, {"narrow", "light", 390}} {
		t.Run(look.name, func(t *testing.T) {
			var p page
			shot := func(state string) {
				t.Helper()
				p.do(chromedp.Sleep(700 * time.Millisecond))
				picture := p.call(cdppage.CaptureScreenshot, cdppage.CaptureScreenshotParams{CaptureBeyondViewport: new(look.width < 500)}).Data
				if err := os.WriteFile(filepath.Join(dir, look.name+"-"+state+".png"), picture, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			emulate := func() {
				p.do(chromedp.EmulateViewport(look.width, 860))
				p.prefers(look.scheme, false)
			}
			p = open(t, "#try")
			emulate()
			p.sees("#service", "serves")
			p.click("#phone0 form button")
			p.sees("#say", "It got")
			p.click("#lose")
			p.sees("#phone1 header", "missing")
			shot("try-lost")
			p.sees("#phone1 header", "complete")
			p.run(`location.hash = "#overview"`)
			p.sees("#verdict", "served")
			p.sees("#events", "joined")
			shot("overview")
			p.click(`[data-alloc="a2"] button`)
			p.sees("#ask", "drain a2")
			shot("question")
			p.click("#ask .acts button")
			p.run(`location.hash = "#key/uid/42"`)
			p.sees("#facts", "served by")
			shot("key")
			p.run(`fetch = () => Promise.reject(new Error("cut off"))`)
			p.sees("#asof", "unavailable")
			shot("key-stale")
			p.run(`location.hash = "#overview"`)
			p.sees("#verdict", "No answer")
			shot("overview-stale")
			p = open(t, "#overview", noQuorum)
			emulate()
			p.sees("#problems", "has no leader")
			shot("overview-noquorum")
			p = sharedCluster.open(t, "#overview", large)
			emulate()
			p.do(chromedp.WaitReady(chromedp.CSS(`[data-set="s100"]`)), chromedp.Sleep(2*time.Second))
			shot("overview-large")
		})
	}
}
