package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// The plot of a surge has a panel per system, all on one scale. Lengths are in pixels.
const (
	surgeLeft   = 72
	surgeTop    = 108
	surgeWidth  = 420
	surgeHeight = 210
)

func (r *results) withSurge() []*systemResults {
	return slices.DeleteFunc(slices.Clone(r.Systems), func(s *systemResults) bool { return s.Surge == nil })
}

// surgeScale has the ends of both axes, in multiples of a system's capacity.
type surgeScale struct{ offered, served float64 }

func (r *results) surgePlot() string {
	shown, scale := r.withSurge(), surgeScale{slices.Max(surgeMultiples), 1.5}
	for _, s := range shown {
		for _, load := range s.Surge.Loads {
			scale.offered = max(scale.offered, load.Offered/s.Surge.Capacity)
			scale.served = max(scale.served, math.Ceil(2*load.Served/s.Surge.Capacity)/2)
		}
	}
	width := surgeLeft + max(2, len(shown))*(surgeWidth+panelGap)
	c := newCanvas(width, surgeTop+surgeHeight+54, "Served against offered load")
	c.text(plotMargin, 50, "Numbers served within their deadline, as a share of each system's own capacity. "+
		"The dashed line serves all that fits the capacity.", styleMuted)
	for share := 0.0; share <= scale.served; share += 0.5 {
		c.text(surgeLeft-8, scale.y(share)+4, fmt.Sprintf("%.0f%%", 100*share), styleRight, styleMuted)
	}
	for i, s := range shown {
		scale.panel(c, surgeLeft+i*(surgeWidth+panelGap), s)
	}
	return c.String() + "</svg>\n"
}

func (scale surgeScale) y(share float64) int {
	return surgeTop + surgeHeight - int(math.Round(share/scale.served*surgeHeight))
}

func (scale surgeScale) panel(c *canvas, left int, s *systemResults) {
	const centered = `text-anchor="middle"`
	x := func(multiple float64) int { return left + int(math.Round(multiple/scale.offered*surgeWidth)) }
	c.text(left, 86, fmt.Sprintf("%s: 100%% is %s a second", s.Title, figure(s.Surge.Capacity)), styleBold)
	for share := 0.0; share <= scale.served; share += 0.5 {
		fmt.Fprintf(c, `<path d="M%d %dh%d" stroke="#d0d7de"/>`+"\n", left, scale.y(share), surgeWidth)
	}
	for multiple := 1.0; multiple <= scale.offered; multiple++ {
		c.text(x(multiple), scale.y(0)+18, fmt.Sprintf("%g×", multiple), centered, styleMuted)
	}
	c.text(left+surgeWidth/2, scale.y(0)+40, "Offered load, in multiples of the capacity", centered, styleMuted)
	fmt.Fprintf(c, `<path d="M%d %dL%d %dH%d" stroke="#57606a" stroke-dasharray="3" fill="none"/>`+"\n",
		left, scale.y(0), x(1), scale.y(1), left+surgeWidth)
	var points []string
	for _, load := range s.Surge.Loads {
		cx, cy := x(load.Offered/s.Surge.Capacity), scale.y(load.Served/s.Surge.Capacity)
		fmt.Fprintf(c, `<circle cx="%d" cy="%d" r="4" fill="%s"/>`+"\n", cx, cy, s.color())
		points = append(points, fmt.Sprintf("%d,%d", cx, cy))
	}
	fmt.Fprintf(c, `<polyline points="%s" stroke="%s" stroke-width="2" fill="none"/>`+"\n",
		strings.Join(points, " "), s.color())
}

// SurgeTable has the rates behind the plot.
func (r *results) SurgeTable() string {
	columns := []string{"Capacity"}
	for _, multiple := range surgeMultiples {
		columns = append(columns, fmt.Sprintf("Served at %g×", multiple))
	}
	return r.table(columns, func(s *systemResults) []string {
		if s.Surge == nil {
			return nil
		}
		row := []string{figure(s.Surge.Capacity)}
		for _, load := range s.Surge.Loads {
			row = append(row, figure(load.Served))
		}
		return row
	})
}
