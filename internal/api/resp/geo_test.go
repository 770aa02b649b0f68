package resp

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestGeoAnswersAsInRedis(t *testing.T) {
	number := func(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
	spread := func(d *draw) float64 { return d.NormFloat64() * math.Pow(10, -3*d.Float64()) }
	lon := func(d *draw) string { return number(13.4 + 5*spread(d)) }
	lat := func(d *draw) string { return number(-33.9 + 5*spread(d)) }
	const options = " [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"
	compareFamily(t, family{
		templates: []string{
			"GEOADD key [NX|XX] [CH|XX] {lon lat field}", "GEOPOS|GEOHASH key [{field}]", "GEODIST key field field [unit]",
			"GEOSEARCH key FROMLONLAT lon lat BYRADIUS size unit" + options, "GEOSEARCH key BYBOX size size unit FROMMEMBER field" + options,
			"GEOSEARCH key [FROMMEMBER field] [FROMLONLAT lon lat] [BYRADIUS size unit] [BYBOX size size unit] [ANY|STOREDIST]",
			"GEORADIUS|GEORADIUS_RO key lon lat size unit" + options, "GEORADIUSBYMEMBER|GEORADIUSBYMEMBER_RO key field size unit" + options,
			"GEOSEARCHSTORE target key FROMLONLAT lon lat BYBOX size size unit [DESC] [COUNT count] [STOREDIST|WITHDIST]",
			"GEORADIUS|GEORADIUS_RO key lon lat size unit [COUNT count] {STORE|STOREDIST target} [DESC|WITHHASH]",
			"GEORADIUSBYMEMBER key field size unit STORE key", "ZRANGE target 0 -1 WITHSCORES", "ZRANGE target 0 -1 WITHSCORES",
			"GEOADD EDGES 180|-180|0 85.05112878|-85.05112878|0 N|S", "GEOPOS|GEOHASH|GEODIST|ZMSCORE EDGES N S",
		},
		words: map[string]func(*draw) string{
			"lon":    func(d *draw) string { return d.often(lon(d), "180.1", "x", "", "-inf", "nan") },
			"lat":    func(d *draw) string { return d.often(lat(d), "85.06", "-90", "1e400") },
			"size":   func(d *draw) string { return d.often(number(math.Abs(900*spread(d))), "0", "-1", "x") },
			"unit":   func(d *draw) string { return d.often(d.pick("km", "KM", "mi"), "m", "ft", "yd") },
			"target": func(*draw) string { return "target" },
		},
		fill: filling("GEOADD", lon, lat, (*draw).member),
		dump: dumping("ZRANGE", "0", "-1", "WITHSCORES"),
		skip: func(args []string) bool { // only the target may hold distances, because they are no places
			source := args[map[bool]int{false: 1, true: 2}[args[0] == "GEOSEARCHSTORE"]%len(args)]
			return args[0] != "ZRANGE" && source == "target" || slices.Contains(args, "STOREDIST") && args[0] == "GEOSEARCHSTORE" && args[1] != "target"
		},
		allows: func(args []string, got, want string) bool {
			if oneOf(args, "ZRANGE ZMSCORE") { // a stored distance has the last digits of the sine function
				return slices.EqualFunc(leavesOf(withShortest(got)), leavesOf(withShortest(want)), func(a, b string) bool {
					x, _ := strconv.ParseFloat(a, 64)
					y, _ := strconv.ParseFloat(b, 64)
					return a == b || x > 0 && x < 1e9 && math.Abs(x-y) < 1e-7
				})
			}
			sorted := slices.Contains(args, "ASC") || slices.Contains(args, "DESC") || slices.Contains(args, "COUNT")
			return slices.Contains(args, "ANY") && sameShape(got, want) ||
				!sorted && (strings.HasPrefix(args[0], "GEORADIUS") || args[0] == "GEOSEARCH") && sameUnordered(got, want, 1)
		},
	})
}

func TestHyperLogLogsAnswerAsInRedis(t *testing.T) {
	compareFamily(t, family{
		templates: []string{"PFADD key [{field}]", "PFCOUNT {key}", "PFMERGE key [{key}]", "EXPIRE key 100000", "PERSIST key"},
		fill: func(d *draw, key string) [][]string { // the largest are dense
			args := []string{"PFADD", key}
			for range d.IntN(8 * d.size) {
				args = append(args, strconv.Itoa(d.IntN(100*d.size))+d.member())
			}
			return [][]string{args}
		},
		dump: dumping("PFCOUNT"),
	})
}

func TestHyperLogLogsMoveBetweenRedisAndHere(t *testing.T) {
	theirs, ours := dialAddr(t, startRedis(t)), dial(t, start(t, Config{}, newFakeWithScripts()))
	do := func(c *client, args ...string) string {
		c.send(encode(args...))
		return c.next()
	}
	for _, n := range []int{0, 1, 300, 1500, 2000, 50_000} {
		add := []string{"PFADD", "own"}
		for i := range n {
			add = append(add, "element "+strconv.Itoa(i))
		}
		do(theirs, add...)
		do(ours, add...)
		want := do(theirs, "PFCOUNT", "own")
		for _, way := range [][2]*client{{theirs, ours}, {ours, theirs}} {
			do(way[1], "SET", "moved", leavesOf(do(way[0], "GET", "own"))[0])
			if got := do(way[1], "PFCOUNT", "moved"); got != want {
				t.Errorf("%d elements count as %q after the move, and as %q in Redis", n, got, want)
			}
			if got := do(way[1], append([]string{"PFADD", "moved"}, add[2:]...)...); got != ":0\r\n" {
				t.Errorf("%d elements, added again after the move: %q", n, got)
			}
		}
	}
}
