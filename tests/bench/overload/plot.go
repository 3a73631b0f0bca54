// Draws goodput over time as SVG, with a line for each run.

package main

import (
	"bytes"
	"fmt"
	"math"
)

// The edges of the area with the lines.
const (
	plotLeft   = 60.0
	plotRight  = 700.0
	plotTop    = 70.0
	plotBottom = 300.0
)

const legendColumns = 3

// The palette of Okabe and Ito, which color-blind readers can tell apart.
var colors = []string{"#0072b2", "#d55e00", "#009e73", "#000000", "#cc79a7", "#e69f00", "#56b4e9"}

type canvas struct {
	bytes.Buffer
	maxSeconds float64
	maxPercent float64
}

func (c *canvas) x(seconds float64) float64 {
	return plotLeft + seconds/c.maxSeconds*(plotRight-plotLeft)
}

func (c *canvas) y(percent float64) float64 {
	return plotBottom - percent/c.maxPercent*(plotBottom-plotTop)
}

func (c *canvas) element(format string, arguments ...any) {
	fmt.Fprintf(c, format+"\n", arguments...)
}

func (c *canvas) text(x, y float64, anchor, text string) {
	c.element(`<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`, x, y, anchor, text)
}

// plot has its own background, so that it is also legible on a dark page.
func plot(o *options, results []*result) []byte {
	c := &canvas{maxSeconds: float64(o.before + o.overload + o.after), maxPercent: 100}
	for _, r := range results {
		for _, percent := range goodputPercents(r) {
			c.maxPercent = max(c.maxPercent, math.Ceil(percent/25)*25)
		}
	}
	height := 365 + 20*((len(results)-1)/legendColumns)
	c.element(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 %d" width="720" %s>`,
		height, `font-family="sans-serif" font-size="13" fill="#222"`)
	c.element(`<rect width="720" height="%d" fill="white"/>`, height)
	c.text(360, 26, "middle", fmt.Sprintf("Gets answered within %v, relative to the capacity", o.deadline))
	c.drawPhases(o)
	c.drawAxes()
	for i, r := range results {
		c.drawRun(i, r)
	}
	c.element("</svg>")
	return c.Bytes()
}

func goodputPercents(r *result) []float64 {
	var percents []float64
	for _, s := range r.openLoop() {
		percents = append(percents, 100*float64(s.flood.ended[succeeded])/r.capacity)
	}
	return percents
}

func (c *canvas) drawPhases(o *options) {
	from := c.x(float64(o.before))
	to := c.x(float64(o.before + o.overload))
	c.element(`<path d="M%.1f %gH%.1fV%gH%.1fz" fill="#fdf0e3"/>`, from, plotTop, to, plotBottom, from)
	edges := []float64{plotLeft, from, to, plotRight}
	for i, load := range []float64{o.base, o.factor, o.base} {
		c.text((edges[i]+edges[i+1])/2, plotTop-10, "middle", fmt.Sprintf("%.0f%% offered", 100*load))
	}
}

func (c *canvas) drawAxes() {
	for percent := 0.0; percent <= c.maxPercent; percent += 25 {
		c.element(`<path d="M%g %.1fH%g" stroke="#ddd"/>`, plotLeft, c.y(percent), plotRight)
		c.text(plotLeft-8, c.y(percent)+4, "end", fmt.Sprint(percent, "%"))
	}
	for second := 0.0; second <= c.maxSeconds; second += 5 * math.Ceil(c.maxSeconds/60) {
		c.text(c.x(second), plotBottom+20, "middle", fmt.Sprint(second, " s"))
	}
}

func (c *canvas) drawRun(index int, r *result) {
	stroke := fmt.Sprintf(`fill="none" stroke="%s" stroke-width="2"`, colors[index%len(colors)])
	var points []byte
	for second, percent := range goodputPercents(r) {
		points = fmt.Appendf(points, "%.1f,%.1f ", c.x(float64(second)+0.5), c.y(percent))
	}
	c.element(`<polyline points="%s" %s/>`, bytes.TrimSpace(points), stroke)

	x := plotLeft + float64(index%legendColumns)*215
	y := plotBottom + 48 + float64(index/legendColumns)*20
	c.element(`<path d="M%g %gh20" %s/>`, x, y-4, stroke)
	c.text(x+26, y, "start", fmt.Sprintf("%s (%.0f/s)", r.protocol, r.capacity))
}
