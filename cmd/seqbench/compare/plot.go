package main

import (
	"fmt"
	"html"
	"strings"
)

// The plot has a panel per workload, in two columns. Lengths are in pixels.
const (
	plotMargin   = 16
	headerHeight = 112
	panelWidth   = 470
	panelGap     = 28
	labelWidth   = 172
	barWidth     = 185
	rowHeight    = 22

	colorSeqsvr       = "#2b83c6"
	colorReplicated   = "#e69f00"
	colorUnreplicated = "#b8bec6"

	styleBold  = `font-weight="bold"`
	styleRight = `text-anchor="end"`
	styleMuted = `fill="#57606a"`
)

type canvas struct{ strings.Builder }

func newCanvas(width, height int, title string) *canvas {
	var c canvas
	fmt.Fprintf(&c, `<svg xmlns="http://www.w3.org/2000/svg" role="img" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">`+"\n", width, height)
	fmt.Fprintf(&c, `<title>%s</title><rect width="100%%" height="100%%" fill="#fff"/>`+"\n", title)
	c.text(plotMargin, 28, title, styleBold, `font-size="18"`)
	return &c
}

func (c *canvas) text(x, y int, text string, style ...string) {
	fmt.Fprintf(c, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, strings.Join(style, " "), html.EscapeString(text))
}

func (c *canvas) bar(x, y, width int, color string) {
	fmt.Fprintf(c, `<rect x="%d" y="%d" width="%d" height="15" fill="%s"/>`+"\n", x, y-12, width, color)
}

func (r *results) plot() string {
	panelHeight := (len(r.Systems) + 2) * rowHeight
	width, height := 2*(plotMargin+panelWidth)+panelGap, headerHeight+(len(r.Workloads)+1)/2*panelHeight-rowHeight
	title := "Numbers issued per second"
	if !r.Complete {
		title += " (incomplete run)"
	}
	c := newCanvas(width, height, title)
	c.text(plotMargin, 50, r.method()+" Any whiskers span the rounds. All panels use one scale.", styleMuted)
	for i, entry := range []struct{ color, label string }{
		{colorSeqsvr, "seqsvr, three nodes"}, {colorReplicated, "Others, replicated"}, {colorUnreplicated, "Not replicated"},
	} {
		c.bar(plotMargin+i*labelWidth, 76, 15, entry.color)
		c.text(plotMargin+i*labelWidth+21, 76, entry.label)
	}
	highest := 1.0
	for _, s := range r.Systems {
		for _, samples := range s.Samples {
			highest = max(highest, spreadOf(samples, rateOf).high)
		}
	}
	for i, w := range r.Workloads {
		r.panel(c, w, plotMargin+i%2*(panelWidth+panelGap), headerHeight+i/2*panelHeight, highest)
	}
	return c.String() + "</svg>\n"
}

func (r *results) panel(c *canvas, w workload, x, y int, highest float64) {
	c.text(x, y, w.Title, styleBold, `font-size="14"`)
	c.text(x+panelWidth, y, "p99, ms", styleRight, styleMuted)
	fmt.Fprintf(c, `<path d="M%d %dh%d" stroke="#d0d7de"/>`+"\n", x, y+6, panelWidth)
	zero := x + labelWidth
	length := func(rate float64) int { return max(1, int(rate/highest*barWidth+0.5)) }
	for _, s := range r.Systems {
		y += rowHeight
		c.text(zero-8, y, s.Title, styleRight)
		if len(s.Samples[w.Name]) == 0 {
			c.text(zero, y, notMeasured, styleMuted)
			continue
		}
		rate := spreadOf(s.Samples[w.Name], rateOf)
		c.bar(zero, y, length(rate.median), s.color())
		if rate.low < rate.high {
			fmt.Fprintf(c, `<path d="M%d %d.5v6m0 -3H%dm0 -3v6" stroke="#1f2328" fill="none"/>`+"\n", zero+length(rate.low), y-8, zero+length(rate.high))
		}
		c.text(zero+length(rate.high)+6, y, figure(rate.median))
		c.text(x+panelWidth, y, figure(s.Medians[w.Name].P99), styleRight, styleMuted)
	}
}

func (s system) color() string {
	switch {
	case s.isSeqsvr():
		return colorSeqsvr
	case s.Replicated:
		return colorReplicated
	}
	return colorUnreplicated
}
