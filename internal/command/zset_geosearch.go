package command

// This file has GEOSEARCH, and the older commands that it stands for.

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/raftcask/raftcask/internal/command/internal/geo"
	"github.com/raftcask/raftcask/internal/command/internal/members"
)

const (
	geoArea   = "[FROMMEMBER member] [FROMLONLAT longitude latitude] [BYRADIUS radius M|KM|FT|MI] [BYBOX width height M|KM|FT|MI]"
	geoOrder  = " [ASC|DESC] [COUNT count [ANY]]"
	geoWith   = " [WITHCOORD] [WITHDIST] [WITHHASH]"
	geoRadius = " radius M|KM|FT|MI" + geoOrder + geoWith
	geoStore  = " [STORE key|STOREDIST key]"

	// Where the options of GEORADIUS and GEORADIUSBYMEMBER begin.
	afterPoint, afterMember = 6, 5
)

var geoSearchRows = []*Spec{
	row("geosearch", -7, Read, read, oneKey(reads), "geo", "6.2.0", "key "+geoArea+geoOrder+geoWith, "Return the members in a circle or a box. It needs one FROM and one BY.", geoQuery{options: 2}.run, Computes, resultLimited),
	row("geosearchstore", -8, Write, grow, twoKeys(overwrites, reads), "geo", "6.2.0", "destination source "+geoArea+geoOrder+" [STOREDIST]", "Store the result of GEOSEARCH.", geoQuery{options: 3, mayStore: true}.run, storeLimited),
	row("georadius", -6, Write, grow, radiusKeys(afterPoint), "geo", "3.2.0", "key longitude latitude"+geoRadius+geoStore, "Return or store the members around a point.", geoQuery{options: afterPoint, mayStore: true}.run, eitherLimited),
	row("georadius_ro", -6, Read, read, oneKey(reads), "geo", "3.2.10", "key longitude latitude"+geoRadius, "Return the members around a point.", geoQuery{options: afterPoint}.run, Computes, resultLimited),
	row("georadiusbymember", -5, Write, grow, radiusKeys(afterMember), "geo", "3.2.0", "key member"+geoRadius+geoStore, "Return or store the members around a member.", geoQuery{options: afterMember, mayStore: true}.run, eitherLimited),
	row("georadiusbymember_ro", -5, Read, read, oneKey(reads), "geo", "3.2.10", "key member"+geoRadius, "Return the members around a member.", geoQuery{options: afterMember}.run, Computes, resultLimited),
}

// radiusKeys finds the source, and the key after the last STORE or STOREDIST. The only other option
// with an argument is COUNT, and the command fails if that argument is one of these words.
func radiusKeys(options int) []keyRange {
	return append(oneKey(reads), keyRange{step: 1, access: overwrites, locate: func(args [][]byte) (first, last int) {
		first, last = 1, 0
		for i := options; i+1 < len(args); i++ {
			if IsWord(args[i], "STORE") || IsWord(args[i], "STOREDIST") {
				i++
				first, last = i, i
			}
		}
		return first, last
	}})
}

// geoQuery is one search.
type geoQuery struct {
	options  int // the position of the first option, which tells the commands apart
	mayStore bool

	source                        members.Sorted
	area                          geo.Area
	unit                          float64 // in meters
	from, by                      string  // the options that have set the center and the size
	order                         int     // 1 is the nearest first, -1 the farthest, 0 any order
	count                         int64   // 0 is all
	any                           bool
	withCoord, withDist, withHash bool
	destination                   []byte
	stores, storesDistance        bool
}

// place is a member that a search has found.
type place struct {
	members.Scored
	distance float64 // in the unit of the search
}

// hasAreaOptions reports whether the command is GEOSEARCH or GEOSEARCHSTORE.
func (q *geoQuery) hasAreaOptions() bool { return q.options < afterMember }

func (q geoQuery) run(tx Tx, args [][]byte) Reply {
	q.parse(tx, args)
	found := q.find(tx)
	if !q.stores {
		return q.list(found)
	}
	event := "georadiusstore"
	if q.hasAreaOptions() {
		event = "geosearchstore"
	}
	return storeSorted(tx, q.destination, event, func(yield func([]byte, float64) bool) {
		for _, p := range found {
			if q.storesDistance {
				p.Score = p.distance
			}
			if !yield(p.Member, p.Score) {
				return
			}
		}
	})
}

// parse opens the source and reads the arguments. The order of the checks is Redis's.
func (q *geoQuery) parse(tx Tx, args [][]byte) {
	key, storing := args[1], "STORE option in GEORADIUS"
	if q.hasAreaOptions() && q.mayStore {
		key, storing, q.destination, q.stores = args[2], "GEOSEARCHSTORE", args[1], true
	}
	switch q.source = openSorted(tx, key); {
	case q.options == afterPoint:
		q.area.Center = parsePoint(args[2:])
		q.parseRadius(args[4:])
	case q.options == afterMember && q.source.Len() > 0:
		q.centerOn(args[2])
		q.parseRadius(args[3:])
	}
	for rest := args[q.options:]; len(rest) > 0; {
		rest = rest[1+q.parseOption(rest[0], rest[1:]):]
	}
	switch {
	case q.stores && (q.withCoord || q.withDist || q.withHash):
		panic(Err("ERR " + storing + " is not compatible with WITHDIST, WITHHASH and WITHCOORD options"))
	case q.hasAreaOptions() && q.from == "":
		panic(Err("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + Quote(args[0])))
	case q.hasAreaOptions() && q.by == "":
		panic(Err("ERR exactly one of BYRADIUS and BYBOX can be specified for " + Quote(args[0])))
	case q.any && q.count == 0:
		panic(Err("ERR the ANY argument requires COUNT argument"))
	case q.count > 0 && !q.any:
		q.order = cmp.Or(q.order, 1)
	}
}

// parseOption returns how many of the arguments belong to the option.
func (q *geoQuery) parseOption(word []byte, args [][]byte) (used int) {
	switch {
	case IsWord(word, "WITHCOORD"):
		q.withCoord = true
	case IsWord(word, "WITHDIST"):
		q.withDist = true
	case IsWord(word, "WITHHASH"):
		q.withHash = true
	case IsWord(word, "ANY"):
		q.any = true
	case IsWord(word, "ASC"):
		q.order = 1
	case IsWord(word, "DESC"):
		q.order = -1
	case IsWord(word, "COUNT") && len(args) > 0:
		if q.count = integer(args[0]); q.count <= 0 {
			panic(Err("ERR COUNT must be > 0"))
		}
		return 1
	case q.hasAreaOptions():
		return q.parseAreaOption(word, args)
	case (IsWord(word, "STORE") || IsWord(word, "STOREDIST")) && q.mayStore && len(args) > 0:
		q.destination, q.stores, q.storesDistance = args[0], true, IsWord(word, "STOREDIST")
		return 1
	default:
		panic(errSyntax)
	}
	return 0
}

// parseAreaOption is parseOption for the options that the older commands lack.
func (q *geoQuery) parseAreaOption(word []byte, args [][]byte) (used int) {
	is := func(option string, n int, chosen *string) bool { // an option excludes the other of its pair
		if !IsWord(word, option) || len(args) < n || *chosen != "" && *chosen != option {
			return false
		}
		*chosen, used = option, n
		return true
	}
	switch {
	case IsWord(word, "STOREDIST") && q.stores:
		q.storesDistance = true
	case is("FROMMEMBER", 1, &q.from):
		q.centerOn(args[0])
	case is("FROMLONLAT", 2, &q.from):
		q.area.Center = parsePoint(args)
	case is("BYRADIUS", 2, &q.by):
		q.parseRadius(args)
	case is("BYBOX", 3, &q.by):
		width, height := parseScore(args[0], new(Err("ERR need numeric width"))), parseScore(args[1], new(Err("ERR need numeric height")))
		if width < 0 || height < 0 {
			panic(Err("ERR height or width cannot be negative"))
		}
		q.unit = parseUnit(args[2])
		q.area.Box, q.area.Width, q.area.Height = true, width*q.unit, height*q.unit
	default:
		panic(errSyntax)
	}
	return used
}

func (q *geoQuery) centerOn(member []byte) {
	score, found := q.source.Score(member)
	if !found && q.source.Len() > 0 {
		panic(Err("ERR could not decode requested zset member"))
	}
	q.area.Center = geo.At(score)
}

// parseRadius reads "radius unit".
func (q *geoQuery) parseRadius(args [][]byte) {
	radius := parseScore(args[0], new(Err("ERR need numeric radius")))
	if radius < 0 {
		panic(Err("ERR radius cannot be negative"))
	}
	q.unit = parseUnit(args[1])
	q.area.Radius = radius * q.unit
}

// inArea yields the members in the area. It examines no more members than a union may.
func (q *geoQuery) inArea(tx Tx) iter.Seq[place] {
	return func(yield func(place) bool) {
		z, work := q.source, openOperands(tx, nil)
		for from, to := range q.area.Ranges() {
			if q.any {
				z.Tree.Expect(q.count)
			}
			for member, score := range z.Range(z.Below(from, false), z.Below(to, false), false) {
				work.step(member)
				meters, ok := q.area.Contains(geo.At(score))
				if ok && !yield(place{members.Scored{Member: bytes.Clone(member), Score: score}, meters / q.unit}) {
					return
				}
			}
		}
	}
}

// find returns the result. With COUNT, it drops the worse members as it goes, so an area may have
// more members than a reply.
func (q *geoQuery) find(tx Tx) (found []place) {
	if q.source.Len() == 0 {
		return nil
	}
	newLimit := func() func(n int) {
		if q.stores {
			return stored(tx)
		}
		return replySize(tx)
	}
	limit := newLimit()
	for p := range q.inArea(tx) {
		limit(len(p.Member))
		if found = append(found, p); q.any && int64(len(found)) == q.count {
			break
		}
		if q.count > 0 && int64(len(found)/2) > q.count {
			found, limit = q.best(found), newLimit()
			for i := range found {
				limit(len(found[i].Member))
			}
		}
	}
	return q.best(found)
}

// best applies the order and the count.
func (q *geoQuery) best(found []place) []place {
	if q.order != 0 {
		slices.SortFunc(found, func(a, b place) int {
			return cmp.Or(q.order*cmp.Compare(a.distance, b.distance), cmp.Compare(a.Score, b.Score), bytes.Compare(a.Member, b.Member))
		})
	}
	if q.count > 0 {
		return found[:upTo(q.count, len(found))]
	}
	return found
}

func (q *geoQuery) list(found []place) Reply {
	if !q.withDist && !q.withHash && !q.withCoord {
		var names listing
		for _, p := range found {
			names.add(p.Member)
		}
		return names.Reply()
	}
	var all values
	for _, p := range found {
		one := []Reply{Bulk(p.Member)}
		if q.withDist {
			one = append(one, distanceReply(p.distance))
		}
		if q.withHash {
			one = append(one, Int(int64(p.Score)))
		}
		if q.withCoord {
			one = append(one, coordinates(geo.At(p.Score)))
		}
		all.add(Array(one...))
	}
	return Array(all.elems...)
}
