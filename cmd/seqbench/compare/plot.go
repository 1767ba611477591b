package main

import (
	"fmt"
	"html"
	"strings"
)

// Lengths are in pixels.
const (
	plotMargin = 16
	panelGap   = 28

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

func (s system) color() string {
	switch {
	case s.isSeqsvr():
		return colorSeqsvr
	case s.Replicated:
		return colorReplicated
	}
	return colorUnreplicated
}
