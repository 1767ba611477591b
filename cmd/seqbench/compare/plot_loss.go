package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// The plot of a loss has a column per system, with its rate above its latency. Lengths are in pixels.
const (
	lossLeft       = 72
	lossWidth      = 270
	lossHeight     = 140
	lossRateTop    = 124
	lossLatencyTop = 324
)

// An axis places a second's value between 0, the bottom of a panel, and 1. Its labels are evenly spaced.
type axis struct {
	title  string
	top    int
	labels []string
	place  func(second) (share float64, known bool)
}

func (r *results) withLoss() []*systemResults {
	return slices.DeleteFunc(slices.Clone(r.Systems), func(s *systemResults) bool { return len(s.Loss) == 0 })
}

func (r *results) lossPlot() string {
	shown, highest := r.withLoss(), 2*lossRate
	for _, s := range shown {
		for _, at := range s.Loss {
			highest = max(highest, (at.Numbers+lossRate-1)/lossRate*lossRate)
		}
	}
	rate := axis{"Numbers per second", lossRateTop, []string{"0", commas(highest / 2), commas(highest)}, func(at second) (float64, bool) {
		return float64(at.Numbers) / float64(highest), true
	}}
	decades := []string{"≤ 1 ms", "10 ms", "100 ms", "1 s", "10 s", "100 s"}
	latency := axis{"p99 latency, from when a call was due", lossLatencyTop, decades, func(at second) (float64, bool) {
		return min(1, math.Log10(max(1, at.P99))/float64(len(decades)-1)), at.Numbers > 0
	}}
	c := newCanvas(lossLeft+max(3, len(shown))*(lossWidth+panelGap), lossLatencyTop+lossHeight+36,
		fmt.Sprintf("Losing the leader with %s inboxes", commas(r.Users)))
	c.text(plotMargin, 50, commas(lossRate)+" calls are due each second. The leader is killed at 0 s. A second without numbers has no latency.", styleMuted)
	for _, a := range []axis{rate, latency} {
		c.text(lossLeft, a.top-12, a.title, styleMuted)
		for i, label := range a.labels {
			c.text(lossLeft-8, a.labelY(i)+4, label, styleRight, styleMuted)
		}
	}
	for i, s := range shown {
		x := lossLeft + i*(lossWidth+panelGap)
		c.text(x, 86, s.Title, styleBold, `font-size="14"`)
		rate.panel(c, x, s)
		latency.panel(c, x, s)
	}
	return c.String() + "</svg>\n"
}

func (a axis) labelY(i int) int { return a.top + lossHeight - i*lossHeight/(len(a.labels)-1) }

func (a axis) panel(c *canvas, left int, s *systemResults) {
	x := func(second int) int { return left + second*lossWidth/len(s.Loss) }
	for i := range a.labels {
		fmt.Fprintf(c, `<path d="M%d %dh%d" stroke="#d0d7de"/>`+"\n", left, a.labelY(i), lossWidth)
	}
	killed := int(lossLead.Seconds())
	fmt.Fprintf(c, `<path d="M%d %dv%d" stroke="#57606a" stroke-dasharray="3"/>`+"\n", x(killed), a.top, lossHeight)
	for i := killed; i <= len(s.Loss); i += 5 * (1 + len(s.Loss)/40) {
		c.text(x(i), a.top+lossHeight+18, fmt.Sprint(i-killed, " s"), `text-anchor="middle"`, styleMuted)
	}
	var path strings.Builder
	pen := "M"
	for i, at := range s.Loss {
		share, known := a.place(at)
		if !known {
			pen = "M"
			continue
		}
		fmt.Fprintf(&path, "%s%d %.1fH%d", pen, x(i), float64(a.top)+(1-share)*lossHeight, x(i+1))
		pen = "L"
	}
	fmt.Fprintf(c, `<path d="%s" stroke="%s" stroke-width="2" fill="none"/>`+"\n", path.String(), s.color())
}
