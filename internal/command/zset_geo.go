package command

// This file has the geo commands on single members. A geo index is a sorted set whose scores are
// places (package geo). Searches are in zset_geosearch.go.

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command/internal/geo"
	"github.com/raftcask/raftcask/internal/command/internal/members"
)

var geoRows = slices.Concat(geoSearchRows, []*Spec{
	row("geoadd", -5, Write, grow, oneKey(updates|creates), "geo", "3.2.0", "key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]", "Add places to a sorted set, or move them.", runGeoAdd),
	row("geopos", -2, Read, read, oneKey(reads), "geo", "3.2.0", "key [member [member ...]]", "Return the longitude and the latitude of members.", eachPlace(coordinates, NilArray())),
	row("geohash", -2, Read, read, oneKey(reads), "geo", "3.2.0", "key [member [member ...]]", "Return the geohashes of members.", eachPlace(geohash, Nil())),
	row("geodist", -4, Read, read, oneKey(reads), "geo", "3.2.0", "key member1 member2 [M|KM|FT|MI]", "Return the distance between two members.", runGeoDist),
})

// parsePoint reads "longitude latitude".
func parsePoint(args [][]byte) geo.Point {
	p := geo.Point{Lon: parseScore(args[0], &errNotFloat), Lat: parseScore(args[1], &errNotFloat)}
	if !p.Valid() {
		pair := fmt.Sprintf("%f,%f", p.Lon, p.Lat)
		panic(Err("ERR invalid longitude,latitude pair " + strings.NewReplacer("+Inf", "inf", "-Inf", "-inf").Replace(pair)))
	}
	return p
}

// parseUnit returns the length of a unit in meters.
func parseUnit(arg []byte) float64 {
	switch {
	case IsWord(arg, "M"):
		return 1
	case IsWord(arg, "KM"):
		return 1000
	case IsWord(arg, "FT"):
		return 0.3048
	case IsWord(arg, "MI"):
		return 1609.34
	}
	panic(Err("ERR unsupported unit provided. please use M, KM, FT, MI"))
}

func coordinates(p geo.Point) Reply {
	return Array(Double(p.Lon).as(formDecimals), Double(p.Lat).as(formDecimals))
}

func geohash(p geo.Point) Reply { return Bulk(p.Geohash()) }

func distanceReply(d float64) Reply { return Bulk(strconv.AppendFloat(nil, d, 'f', 4, 64)) }

func runGeoAdd(tx Tx, args [][]byte) Reply {
	var o addOptions
	rest := args[2:]
	for len(rest) > 0 && (IsWord(rest[0], "NX") || IsWord(rest[0], "XX") || IsWord(rest[0], "CH")) {
		o.set(rest[0])
		rest = rest[1:]
	}
	if len(rest) == 0 || len(rest)%3 != 0 || o.nx && o.xx {
		return errSyntax
	}
	given := make([]members.Scored, 0, len(rest)/3)
	for place := range slices.Chunk(rest, 3) {
		given = append(given, members.Scored{Score: parsePoint(place).Score(), Member: place[2]})
	}
	return o.add(tx, args[1], given)
}

// eachPlace returns the Run function of a command that has one answer for each member.
func eachPlace(answer func(geo.Point) Reply, missing Reply) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		var answers values
		z := openSorted(tx, args[1])
		for _, member := range args[2:] {
			if score, found := z.Score(member); found {
				answers.add(answer(geo.At(score)))
			} else {
				answers.add(missing)
			}
		}
		return Array(answers.elems...)
	}
}

func runGeoDist(tx Tx, args [][]byte) Reply {
	unit := 1.0
	switch {
	case len(args) > 5:
		return errSyntax
	case len(args) == 5:
		unit = parseUnit(args[4])
	}
	z := openSorted(tx, args[1])
	a, foundA := z.Score(args[2])
	b, foundB := z.Score(args[3])
	if !foundA || !foundB {
		return Nil()
	}
	return distanceReply(geo.Distance(geo.At(a), geo.At(b)) / unit)
}
