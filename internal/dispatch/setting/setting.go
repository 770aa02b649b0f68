// Package setting describes the settings of CONFIG GET and CONFIG SET. It reads their values, and
// refuses bad ones, as Redis does.
//
//	param := setting.Number("maxclients", limit.Load(), 1, math.MaxInt64, limit.Store)
package setting

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// Number describes an integer from least to most.
func Number(name string, value, least, most int64, set func(int64)) describe.Param {
	return described(name, value, set, func(text string) (int64, error) { return ParseNumber(text, least, most) })
}

// ParseNumber reads an integer from least to most.
func ParseNumber(text string, least, most int64) (int64, error) {
	n, ok := command.ParseInt([]byte(text))
	if !ok {
		return 0, errors.New("argument couldn't be parsed into an integer")
	}
	return within(n, least, most)
}

// Bytes is Number for a size, which is written as for a flag. That includes Redis's units.
func Bytes(name string, value, least, most int64, set func(int64)) describe.Param {
	return described(name, value, set, func(text string) (int64, error) {
		n, ok := parseBytes(text)
		if !ok {
			return 0, errors.New("argument must be a memory value")
		}
		return within(n, least, most)
	})
}

func within(n, least, most int64) (int64, error) {
	if n < least || n > most {
		return 0, fmt.Errorf("argument must be between %d and %d inclusive", least, most)
	}
	return n, nil
}

func described(name string, value int64, set func(int64), parse func(string) (int64, error)) describe.Param {
	return describe.Param{Name: name, Value: strconv.FormatInt(value, 10), Set: func(text string) (apply func(), bad string) {
		n, err := parse(text)
		if err != nil {
			return nil, err.Error()
		}
		return func() { set(n) }, ""
	}}
}

func parseBytes(text string) (int64, bool) {
	n, err := input.Size(text)
	return n, err == nil
}

// Switch describes a setting that is yes (1) or no (0).
func Switch(name string, value int64, set func(int64)) describe.Param {
	param := described(name, value, set, func(text string) (int64, error) {
		switch strings.ToLower(text) {
		case "yes":
			return 1, nil
		case "no":
			return 0, nil
		}
		return 0, errors.New("argument must be 'yes' or 'no'")
	})
	param.Value = []string{"no", "yes"}[value]
	return param
}

// Fixed describes a setting that accepts only the value that it has, also as a size with a unit.
// The reason says why.
func Fixed(name, value, reason string) describe.Param {
	return describe.Param{Name: name, Value: value, Set: func(text string) (apply func(), bad string) {
		size, isSize := parseBytes(text)
		if !strings.EqualFold(text, value) && (!isSize || strconv.FormatInt(size, 10) != value) {
			return nil, fmt.Sprintf("only '%s' is possible: %s", value, reason)
		}
		return func() {}, ""
	}}
}
