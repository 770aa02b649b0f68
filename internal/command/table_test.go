package command

import (
	"slices"
	"strings"
	"testing"
)

func TestFindIgnoresCase(t *testing.T) {
	for _, s := range All() {
		for _, name := range []string{s.Name, strings.ToUpper(s.Name), strings.ToUpper(s.Name[:1]) + s.Name[1:]} {
			if got, ok := Find([]byte(name)); !ok || got != s {
				t.Errorf("Find(%q) = %v, %v", name, got, ok)
			}
		}
	}
}

func TestFindRefusesOtherNames(t *testing.T) {
	for _, name := range []string{"", "g", "ge", "gett", "get ", "get\x00", "Gßt", "geoadds", "g\x45\x54\x00", strings.Repeat("get", 1000)} {
		if s, ok := Find([]byte(name)); ok {
			t.Errorf("Find(%q) = %s", name, s.Name)
		}
	}
	// Upper and lower case differ in bit 5 only. A name that differs in another bit is another
	// name.
	for _, s := range All() {
		for i := range s.Name {
			for _, flip := range []byte{0x80, 0x40, 0x01} {
				name := []byte(s.Name)
				name[i] ^= flip
				if got, ok := Find(name); ok && got == s {
					t.Errorf("Find(%q) = %s", name, got.Name)
				}
			}
		}
	}
}

func TestFindDoesNotAllocate(t *testing.T) {
	name := []byte("IncrByFloat")
	if n := testing.AllocsPerRun(100, func() { Find(name) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestTableIsConsistent(t *testing.T) {
	if !slices.IsSortedFunc(All(), func(a, b *Spec) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("the table is not sorted")
	}
	for _, s := range All() {
		if len(s.Name) > maxNameBytes || s.Name != strings.ToLower(s.Name) {
			t.Errorf("%s: bad name", s.Name)
		}
		if s.Class.Data() && s.Run == nil && !s.Script {
			t.Errorf("%s: Run and Class disagree", s.Name)
		}
		if s.Class.Data() && !s.Script && s.Group != "pubsub" && (s.Class == Write) != slices.Contains(s.Flags, "write") {
			t.Errorf("%s: Class and Flags disagree", s.Name)
		}
		if s.Class == Read && !s.HasKeys() || s.Class == ReadAll && s.FirstKey != 0 && !s.Is(Walks|fillsPatterns) {
			t.Errorf("%s: Class and keys disagree", s.Name)
		}
		if (s.FirstKey == 0) != (s.Step == 0) {
			t.Errorf("%s: keys without a step", s.Name)
		}
		if s.Summary == "" || s.Since == "" || s.Group == "" {
			t.Errorf("%s: not described", s.Name)
		}
	}
}
