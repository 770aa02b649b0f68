package workload

// This file has the traffic on bitmaps that are long enough to be kept in pieces.

import (
	"strconv"
	"strings"
)

// bitmapBytes are the places that the traffic uses. The first two leave a string in one record.
var bitmapBytes = []int{100, 4095, 65_535, 65_536, 70_000}

// drawBitmap changes bitmaps in parts, reads them as a whole, and lets keys change their form.
func drawBitmap(d *draw) [][]string {
	a, b := d.twoKeys()
	place := func() int { return bitmapBytes[d.IntN(len(bitmapBytes))] }
	bit := strconv.Itoa(8*place() + d.IntN(8))
	switch d.IntN(16) {
	case 0, 1, 2, 3:
		return one("SETBIT", a, bit, strconv.Itoa(d.IntN(2)))
	case 4, 5, 6: // no reader may see only one of these two pieces changed
		value := strconv.Itoa(d.IntN(256))
		return one("BITFIELD", a, "SET", "u8", "#100", value, "SET", "u8", "#70000", value)
	case 7:
		return one("GETBIT", a, bit)
	case 8:
		return one("APPEND", a, d.unique)
	case 9:
		return one("STRLEN", a)
	case 10:
		return one("RENAME", a, b)
	case 11:
		return one("COPY", a, b, "REPLACE")
	case 12:
		return one("SET", a, d.unique)
	case 13:
		return one("GETDEL", a)
	case 14:
		return one("GET", a)
	default:
		return one("MGET", d.key(0), d.key(1), d.key(2))
	}
}

// evaluateBits is evaluate for SETBIT, GETBIT, and a BITFIELD that only sets whole bytes.
func evaluateBits(k *keyState, args []string) any {
	value := []byte(expand(k.value))
	at := func(index int) *byte {
		value = append(value, make([]byte, max(index+1-len(value), 0))...)
		return &value[index]
	}
	number := func(arg string) int {
		n, _ := strconv.Atoi(strings.TrimPrefix(arg, "#")) // the traffic sends only valid numbers
		return n
	}
	if args[0] == "BITFIELD" {
		var old []any
		for op := args[2:]; len(op) > 0; op = op[4:] {
			b := at(number(op[2]))
			old = append(old, int64(*b))
			*b = byte(number(op[3]))
		}
		k.exists, k.value = true, shorten(string(value))
		return old
	}
	b, shift := at(number(args[2])/8), 7-number(args[2])%8
	old := *b >> shift & 1
	if args[0] == "SETBIT" {
		*b ^= (old ^ byte(number(args[3]))) << shift
		k.exists, k.value = true, shorten(string(value))
	}
	return int64(old)
}

// The check keeps thousands of states and replies. So in these, a mark stands for each run of zeros.
const zerosMark = "<zeros>"

var zeros = string(make([]byte, 512))

func shorten(value string) string { return strings.ReplaceAll(value, zeros, zerosMark) }
func expand(value string) string  { return strings.ReplaceAll(value, zerosMark, zeros) }

// shortened applies shorten to the strings of a reply.
func shortened(reply any) any {
	switch reply := reply.(type) {
	case string:
		return shorten(reply)
	case []any:
		list := make([]any, len(reply))
		for i := range reply {
			list[i] = shortened(reply[i])
		}
		return list
	}
	return reply
}
