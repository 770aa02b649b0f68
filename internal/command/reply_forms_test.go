package command

import (
	"math"
	"math/rand/v2"
	"reflect"
	"strconv"
	"testing"
)

func TestDoublesAreWrittenAsInRedis(t *testing.T) {
	for want, f := range map[string]float64{
		"0": 0, "-0": math.Copysign(0, -1), "3": 3, "0.1": 0.1, "-1.5": -1.5, "0.000001": 1e-6, "1e-7": 1e-7,
		"100000000000000000": 1e17, "1e+19": 1e19, "1.5e+300": 1.5e300, "3.141592653589793": math.Pi,
		"1700000000.123456": 1700000000.123456, "inf": math.Inf(1), "-inf": math.Inf(-1),
	} {
		if got := string(AppendDouble(nil, f)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		f := rng.NormFloat64() * math.Pow(10, float64(rng.IntN(60)-30))
		if back, err := strconv.ParseFloat(string(AppendDouble(nil, f)), 64); err != nil || back != f {
			t.Fatalf("%v became %v, %v", f, back, err)
		}
	}
}

func TestFormsSurviveTheCodec(t *testing.T) {
	var l listing
	l.add([]byte("m"))
	l.addScore(1.5)
	named := Array(Array(BulkString("k"), Int(1))).as(formNamed)
	for want, r := range map[string]Reply{
		"1~ \"m\"\n2~ \"1.5\"":            l.Reply().as(formSet),
		"1# \"m\"\n2# \"1.5\"":            l.Reply().as(formMap),
		"1) 1) \"m\"\n   2) \"1.5\"":      l.Reply().as(formPairs),
		"1) 1) \"m\"\n   2) (double) 1.5": l.Reply().as(formScores),
		"1# \"k\"\n2# (integer) 1":        named,
	} {
		got, err := ParseReplies(AppendReplies(nil, []Reply{r}))
		if err != nil || !reflect.DeepEqual(got[0], r) {
			t.Fatalf("got %v, %v, want %v", got, err, r)
		}
		kind, n, elems := got[0].RESP3()
		shown := Reply{kind: kind}
		for elem := range elems {
			shown.elems = append(shown.elems, elem)
		}
		if shown.String() != want || shown.Len() != n {
			t.Errorf("%d elements:\n%v\nwant\n%s", n, shown, want)
		}
	}
	l.add(nil)
	for _, r := range []Reply{l.Reply().as(formMap), Int(1).as(formSet), Array(Int(1)).as(formNamed), l.Reply().as(7)} {
		if _, err := ParseReplies(AppendReplies(nil, []Reply{r})); err == nil {
			t.Errorf("accepted %v in form %d", r, r.form)
		}
	}
}
