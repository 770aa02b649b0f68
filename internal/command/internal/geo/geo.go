// Package geo turns places into the scores of a sorted set, and finds the ranges of scores that
// cover an area.
//
//	score := geo.Point{Lon: 13.4, Lat: 52.5}.Score()
//	for from, to := range area.Ranges() {
//		… area.Contains(geo.At(score)) for each member with from <= score < to
//	}
//
// The scores are those of Redis. A grid of 2^26 columns and 2^26 rows covers the map. A score has
// the bits of a cell's row in its even positions, and those of its column in the odd ones. So each
// cell of a coarser grid is one range of scores. The eastern and the northern edge of the map lie in
// one more column and one more row.
//
// Distances are in meters, on a sphere.
package geo

import (
	"iter"
	"math"
)

const (
	maxLon   = 180
	maxLat   = 85.05112878 // where the Web Mercator map ends
	gridBits = 26
	grid     = 1 << gridBits

	earthRadius = 6372797.560856 // Redis's value
	radian      = math.Pi / 180  // per degree
)

// Point is a place, in degrees.
type Point struct{ Lon, Lat float64 }

// Valid reports whether the point is on the map.
func (p Point) Valid() bool { return math.Abs(p.Lon) <= maxLon && math.Abs(p.Lat) <= maxLat }

// Score returns the score of a valid point.
func (p Point) Score() float64 { return float64(interleave(cell(p.Lon, maxLon), cell(p.Lat, maxLat))) }

// At returns the middle of the cell with that score. Any score gives a valid point.
func At(score float64) Point {
	code := uint64(min(max(score, 0), 1<<63))
	return Point{Lon: middle(gather(code>>1), maxLon), Lat: middle(gather(code), maxLat)}
}

// Geohash returns the standard geohash of a point, whose latitudes reach the poles. As in Redis, it
// has eleven characters, of which the last is always 0.
func (p Point) Geohash() []byte {
	const digits = "0123456789bcdefghjkmnpqrstuvwxyz"
	code, text := interleave(cell(p.Lon, maxLon), cell(p.Lat, 90)), make([]byte, 0, 11)
	for shift := 2*gridBits - 5; shift >= 0; shift -= 5 {
		text = append(text, digits[code>>shift&31])
	}
	return append(text, '0')
}

// cell returns the column or the row of a coordinate, on an axis from -limit to limit.
func cell(degrees, limit float64) int64 {
	return int64(math.Floor((degrees + limit) / (2 * limit) * grid))
}

// middle is the inverse of cell.
func middle(i uint64, limit float64) float64 {
	// The conversion forbids a fused multiply-add, so that all processors give the same digits.
	edge := func(i uint64) float64 { return float64(float64(i)/grid*(2*limit)) - limit }
	return min((edge(i)+edge(i+1))/2, limit)
}

// masks[i] has runs of 2^i ones and 2^i zeros.
var masks = [...]uint64{
	0x5555555555555555, 0x3333333333333333, 0x0f0f0f0f0f0f0f0f, 0x00ff00ff00ff00ff, 0x0000ffff0000ffff, 0x00000000ffffffff,
}

func interleave(column, row int64) uint64 { return spread(uint64(column))<<1 | spread(uint64(row)) }

// spread moves the low 32 bits of n to the even positions.
func spread(n uint64) uint64 {
	for i := 4; i >= 0; i-- {
		n = (n | n<<(1<<i)) & masks[i]
	}
	return n
}

// gather is the inverse of spread. It ignores the odd positions.
func gather(n uint64) uint64 {
	n &= masks[0]
	for i := range 5 {
		n = (n | n>>(1<<i)) & masks[i+1]
	}
	return n
}

// Distance uses the haversine formula.
func Distance(a, b Point) float64 {
	latA, latB := float64(a.Lat*radian), float64(b.Lat*radian)
	v := math.Sin((float64(b.Lon*radian) - float64(a.Lon*radian)) / 2)
	if v == 0 {
		return earthRadius * math.Abs(latB-latA)
	}
	u := math.Sin((latB - latA) / 2)
	return 2 * earthRadius * math.Asin(math.Sqrt(min(u*u+math.Cos(latA)*math.Cos(latB)*v*v, 1)))
}

// Area is a circle or a box around a valid point. No size may be negative.
type Area struct {
	Center        Point
	Box           bool
	Radius        float64 // of a circle
	Width, Height float64 // of a box
}

// Contains reports whether p is in the area, and how far it is from the center then. The width of a
// box is measured at the latitude of p.
func (a Area) Contains(p Point) (distance float64, ok bool) {
	if corner := (Point{a.Center.Lon, p.Lat}); a.Box && (Distance(a.Center, corner) > a.Height/2 || Distance(corner, p) > a.Width/2) {
		return 0, false
	}
	distance = Distance(a.Center, p)
	return distance, a.Box || distance <= a.Radius
}

// reach returns how many degrees of longitude and of latitude the area extends from its center.
func (a Area) reach() (lon, lat float64) {
	const margin = 1e-6 // for errors of rounding
	lon = maxLon
	if a.Box {
		lat = a.Height / 2 / earthRadius / radian
		narrowest := math.Cos(min(math.Abs(a.Center.Lat)+lat, maxLat) * radian)
		if sine := math.Sin(min(a.Width/4/earthRadius, math.Pi/2)) / narrowest; sine < 1 {
			lon = 2 * math.Asin(sine) / radian
		}
	} else if lat = a.Radius / earthRadius / radian; math.Abs(a.Center.Lat)+lat < 90-margin { // no pole is inside
		lon = math.Asin(min(math.Sin(lat*radian)/math.Cos(a.Center.Lat*radian), 1)) / radian
	}
	return lon + margin, min(lat, 2*maxLat) + margin
}

// coarseness returns by how many bits the grid of a search is at least coarser than that of the
// scores. Its cells are about twice as wide as the area's radius, and wider near the poles. Redis
// chooses the same, so results that are not sorted usually come in the same order.
func (a Area) coarseness() int {
	const halfEquator = 20037726.37
	radius, bits := a.Radius, -1
	if a.Box {
		radius = math.Hypot(a.Width/2, a.Height/2)
	}
	for ; radius < halfEquator && bits < 2*gridBits; radius *= 2 {
		bits++
	}
	for _, lat := range []float64{66, 80} {
		if math.Abs(a.Center.Lat) > lat {
			bits--
		}
	}
	return gridBits - min(max(bits, 1), gridBits-1) // scores above 2^53 lack their lowest bit
}

// span is a run of columns or rows. Columns beyond the map stand for those on its other side.
type span struct{ first, center, last int64 }

func (s span) coarser(bits int) span { return span{s.first >> bits, s.center >> bits, s.last >> bits} }
func (s span) narrow() bool          { return s.center-s.first <= 1 && s.last-s.center <= 1 }
func (s span) has(i int64) bool      { return s.first <= i && i <= s.last }

// Ranges yields ranges of scores, each without its upper bound. They do not overlap, and together
// they have all points of the area.
func (a Area) Ranges() iter.Seq2[float64, float64] {
	lon, lat := a.reach()
	rowOf := func(lat float64) int64 { return min(max(cell(lat, maxLat), 0), grid-1) }
	columns := span{cell(a.Center.Lon-lon, maxLon), min(cell(a.Center.Lon, maxLon), grid-1), cell(a.Center.Lon+lon, maxLon)}
	rows := span{rowOf(a.Center.Lat - lat), rowOf(a.Center.Lat), rowOf(a.Center.Lat + lat)}
	bits := a.coarseness()
	for bits < gridBits-1 && (!columns.coarser(bits).narrow() || !rows.coarser(bits).narrow()) {
		bits++
	}
	return func(yield func(from, to float64) bool) {
		for _, c := range neighborhood(columns.coarser(bits), rows.coarser(bits), grid>>bits) {
			from := interleave(c.column<<bits, c.row<<bits)
			if !yield(float64(from), float64(from+1<<(2*bits))) {
				return
			}
		}
	}
}

type square struct{ column, row int64 }

// neighborhood returns the central cell and those of its eight neighbors that are in the spans, in a
// grid of n columns and n rows. A cell at the eastern or northern edge brings that edge with it.
func neighborhood(columns, rows span, n int64) (cells []square) {
	seen := map[square]bool{}
	add := func(c square) {
		if !seen[c] {
			seen[c], cells = true, append(cells, c)
		}
	}
	for _, step := range []square{{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}} {
		c := square{columns.center + step.column, rows.center + step.row}
		if !columns.has(c.column) || !rows.has(c.row) {
			continue
		}
		c.column = (c.column + n) % n
		east, north := (c.column+1)/n, (c.row+1)/n // 1 at the edge, otherwise 0
		add(c)
		add(square{c.column + east, c.row})
		add(square{c.column, c.row + north})
		add(square{c.column + east, c.row + north})
	}
	return cells
}
