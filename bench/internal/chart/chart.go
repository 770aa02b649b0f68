// Package chart draws lines, over logarithmic axes or over time.
package chart

import (
	"image/color"
	"os"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

const width, height = 14 * vg.Centimeter, 10 * vg.Centimeter // of one plot

// colors of the lines, in their order. People who cannot tell red from green can distinguish them
// (Okabe and Ito).
var colors = []color.RGBA{
	{0, 114, 178, 255}, {230, 159, 0, 255}, {0, 158, 115, 255}, {204, 121, 167, 255}, {86, 180, 233, 255}, {90, 90, 90, 255},
}

// Line is one line of a plot.
type Line struct {
	Name   string
	Points plotter.XYs
}

// New draws lines into one plot. All values must be above zero.
func New(title, x, y string, lines []Line) (*plot.Plot, error) {
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = title, x, y
	p.X.Scale, p.Y.Scale = plot.LogScale{}, plot.LogScale{}
	p.X.Tick.Marker, p.Y.Tick.Marker = plot.LogTicks{Prec: -1}, plot.LogTicks{Prec: -1}
	p.Legend.Top, p.Legend.Left = true, true
	for i, line := range lines {
		l, dots, err := plotter.NewLinePoints(line.Points)
		if err != nil {
			return nil, err
		}
		l.Color, dots.Color, l.Width = colors[i], colors[i], vg.Points(1.5)
		p.Add(l, dots)
		p.Legend.Add(line.Name, l, dots)
	}
	return p, nil
}

// OverTime draws lines over minutes. Both axes are linear, and begin at zero.
func OverTime(title string, lines []Line) (*plot.Plot, error) {
	p := plot.New()
	p.Title.Text, p.X.Label.Text = title, "minutes"
	p.Legend.Top = true
	for i, line := range lines {
		l, err := plotter.NewLine(line.Points)
		if err != nil {
			return nil, err
		}
		l.Color, l.Width = colors[i], vg.Points(1.5)
		p.Add(l)
		p.Legend.Add(line.Name, l)
	}
	p.X.Min, p.Y.Min, p.Y.Max = 0, 0, 1.2*p.Y.Max // room for the legend
	return p, nil
}

// Save writes plots into an SVG file, two in a row.
func Save(name string, plots ...*plot.Plot) error {
	const columns = 2
	grid := make([][]*plot.Plot, (len(plots)+columns-1)/columns)
	for row := range grid {
		grid[row] = make([]*plot.Plot, columns)
		copy(grid[row], plots[row*columns:])
	}
	canvas := vgsvg.New(columns*width, vg.Length(len(grid))*height)
	whole := draw.New(canvas)
	whole.SetColor(color.White) // also between the plots, for dark pages
	whole.Fill(whole.Path())
	tiles := draw.Tiles{Rows: len(grid), Cols: columns, PadX: 5 * vg.Millimeter, PadY: 5 * vg.Millimeter, PadRight: 3 * vg.Millimeter}
	places := plot.Align(grid, tiles, whole)
	for i, p := range plots {
		p.Draw(places[i/columns][i%columns])
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	if _, err := canvas.WriteTo(f); err != nil {
		_ = f.Close() // it is incomplete anyway
		return err
	}
	return f.Close()
}
