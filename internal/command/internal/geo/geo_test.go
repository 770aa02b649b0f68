package geo

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestRangesHaveEachPointOfTheAreaOnce(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	coordinate := func(limit float64) float64 { // often at an edge of the map, or near it
		near := limit - math.Pow(10, 1-8*rng.Float64())
		return []float64{limit, near, limit * rng.Float64(), 0}[rng.IntN(4)] * float64(1-2*rng.IntN(2))
	}
	size := func() float64 { return []float64{0, math.Inf(1), math.Pow(10, 8*rng.Float64())}[min(rng.IntN(20), 2)] }
	inside := 0
	for range 5000 {
		a := Area{Center: Point{coordinate(maxLon), coordinate(maxLat)}, Box: rng.IntN(2) == 0, Radius: size(), Width: size(), Height: size()}
		var ranges [][2]float64
		for from, to := range a.Ranges() {
			ranges = append(ranges, [2]float64{from, to})
		}
		for range 100 {
			off := func() float64 { return rng.NormFloat64() * math.Pow(10, 2.5-8*rng.Float64()) }
			p := Point{math.Remainder(a.Center.Lon+off()*float64(rng.IntN(3)), 360), min(max(a.Center.Lat+off(), -maxLat), maxLat)}
			score, n := p.Score(), 0
			if _, ok := a.Contains(At(score)); !ok {
				continue
			}
			for _, r := range ranges {
				if r[0] <= score && score < r[1] {
					n++
				}
			}
			if inside++; n != 1 {
				t.Fatalf("%+v is in %+v, and in %d of its ranges", p, a, n)
			}
		}
	}
	if inside < 100_000 {
		t.Errorf("only %d points were inside", inside)
	}
}
