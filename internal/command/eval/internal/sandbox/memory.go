package sandbox

// The heap is shared with other clients, so it shows only when a script may have too much. Then
// this file counts what the script can reach.

import (
	"reflect"
	"runtime/metrics"
	"strings"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// About what values take in gopher-lua.
const (
	tableBytes   = 96
	slotBytes    = 16  // an element of an array
	boxBytes     = 16  // a number, or the header of a string
	keyBytes     = 112 // a key that is not in the array: it is in two maps and a list
	mapsBytes    = 512 // these maps, when they are nearly empty
	closureBytes = 96
	// sharedBytes is the length from which a string counts once, however often it is referred to.
	sharedBytes = 64
)

// allocatedBytes returns how much the process has allocated since its start.
func allocatedBytes() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// copied returns a part of a string as a value. Without the copy, a short part would keep all of a
// long string in memory, and count for little.
func copied(part string) lua.LString { return lua.LString(strings.Clone(part)) }

// memoryCount counts the memory of the values that are added to it, and of all that they refer to.
type memoryCount struct {
	bytes int
	seen  map[unsafe.Pointer]struct{}
	open  []lua.LValue // tables and functions whose contents are not counted yet
}

// reachable returns about how much memory the running script has. It stops counting above limit.
func (s *Sandbox) reachable(limit int) int {
	c := memoryCount{seen: map[unsafe.Pointer]struct{}{unsafe.Pointer(s.env): {}}}
	for front := range s.behind {
		c.seen[unsafe.Pointer(front)] = struct{}{}
	}
	c.add(s.Globals.RawGetString("KEYS"))
	c.add(s.Globals.RawGetString("ARGV"))
	for _, l := range s.stacks {
		registers := reflect.ValueOf(l).Elem().FieldByName("reg").Elem().FieldByName("array")
		c.addAll(valuesIn(registers))
	}
	for len(c.open) > 0 && c.bytes <= limit {
		v := c.open[len(c.open)-1]
		c.open = c.open[:len(c.open)-1]
		switch v := v.(type) {
		case *lua.LTable:
			c.addTable(v)
		case *lua.LFunction:
			c.addFunction(v)
		}
	}
	return c.bytes
}

// valuesIn returns an unexported field of the interpreter, which has the type []lua.LValue.
func valuesIn(field reflect.Value) []lua.LValue {
	values, _ := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*[]lua.LValue)
	return *values
}

// mark notes that p is counted. It reports whether p is met for the first time.
func (c *memoryCount) mark(p unsafe.Pointer) (first bool) {
	_, seen := c.seen[p]
	c.seen[p] = struct{}{}
	return !seen
}

func (c *memoryCount) addAll(values []lua.LValue) {
	for _, v := range values {
		c.add(v)
	}
}

func (c *memoryCount) add(value lua.LValue) {
	switch v := value.(type) {
	case lua.LNumber:
		c.bytes += boxBytes / 2
	case lua.LString:
		c.bytes += boxBytes
		c.addText(string(v))
	case *lua.LTable:
		if v != nil {
			c.openOnce(v, unsafe.Pointer(v))
		}
	case *lua.LFunction:
		c.openOnce(v, unsafe.Pointer(v))
	}
}

func (c *memoryCount) addText(text string) {
	if len(text) >= sharedBytes {
		first := c.mark(unsafe.Pointer(unsafe.StringData(text)))
		if !first {
			return
		}
	}
	c.bytes += len(text)
}

// openOnce queues the table or function v, whose address is p, unless it was met before.
func (c *memoryCount) openOnce(v lua.LValue, p unsafe.Pointer) {
	first := c.mark(p)
	if first {
		c.open = append(c.open, v)
	}
}

func (c *memoryCount) addTable(t *lua.LTable) {
	fields := reflect.ValueOf(t).Elem()
	array, keys := valuesIn(fields.Field(1)), valuesIn(fields.Field(4)) // keys has the deleted ones too
	c.bytes += tableBytes + cap(array)*slotBytes + len(keys)*keyBytes
	if len(keys) > 0 {
		c.bytes += mapsBytes
	}
	c.add(t.Metatable)
	c.addAll(array)
	for _, key := range keys {
		c.add(key)
		c.add(t.RawGetH(key))
	}
}

func (c *memoryCount) addFunction(f *lua.LFunction) {
	c.bytes += closureBytes + len(f.Upvalues)*closureBytes/2
	c.add(f.Env)
	for _, up := range f.Upvalues {
		if up != nil {
			c.add(up.Value())
		}
	}
	c.addCode(f.Proto)
}

func (c *memoryCount) addCode(p *lua.FunctionProto) {
	if p == nil {
		return
	}
	first := c.mark(unsafe.Pointer(p))
	if !first {
		return
	}
	c.bytes += 4*tableBytes + 4*cap(p.Code) + 8*cap(p.DbgSourcePositions) + slotBytes*cap(p.Constants)
	c.addAll(p.Constants)
	for _, inner := range p.FunctionPrototypes {
		c.addCode(inner)
	}
}
