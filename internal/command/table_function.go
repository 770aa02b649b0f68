package command

// This file has the rows of functions, which package eval runs. Until the cluster has reached their
// feature level, no library can be loaded, and the leader may not know these commands. The client's
// own node then answers them as a Redis without functions does.

import (
	"cmp"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

const callSyntax = "function numkeys [key ...] [arg ...]"

var functionRows = []*Spec{
	functionRow("fcall", -3, Write, scripting, counted(2, changes), callSyntax, "Call a function of a loaded library.", answer(errNoFunction), NeedsCaller,
		differs("A function that raises an error has no effect, its time and memory are limited, and the local variables of a library are reset for each call.")),
	functionRow("fcall_ro", -3, Write, "readonly "+scripting, counted(2, reads), callSyntax, "Call a function that has the flag no-writes.", answer(errNoFunction), NeedsCaller,
		differs("Its time and memory are limited, and the local variables of a library are reset for each call.")),
	explained(container(row("function", -2, Connection, "", noKeys, "scripting", "7.0.0", "subcommand [argument ...]", "Load libraries of functions, list them, and delete them.", nil),
		functionRow("function|delete", 3, Write, "write noscript", noKeys, "library-name", "Delete a library with its functions.", answer(Err("ERR Library not found")), in("write")),
		functionRow("function|dump", 2, ReadAll, "noscript", noKeys, "", "Return all libraries in Redis's own format.", answer(Bulk(rdb.DumpLibraries(nil)))),
		functionRow("function|flush", -2, Write, "write noscript", noKeys, "[ASYNC|SYNC]", "Delete all libraries.", flushNoFunctions, in("write")),
		functionRow("function|kill", 2, ReadAll, "noscript allow_busy", noKeys, "", "Stop the function that is running. Nothing of it is applied.", answer(Err("NOTBUSY No scripts in execution right now.")),
			changesLeader, differs("It also stops a function that has written.")),
		functionRow("function|list", -2, ReadAll, "noscript", noKeys, "[LIBRARYNAME library-name-pattern] [WITHCODE]", "List the libraries with their functions.", listNoFunctions),
		functionRow("function|load", -3, Write, "write denyoom noscript", noKeys, "[REPLACE] function-code", "Load a library on all nodes.", nil, in("write")),
		functionRow("function|restore", -3, Write, "write denyoom noscript", noKeys, "serialized-value [FLUSH|APPEND|REPLACE]", "Load the libraries that FUNCTION DUMP returned, here or on a Redis server.", restoreNoFunctions, in("write")),
		functionRow("function|stats", 2, ReadAll, "noscript allow_busy", noKeys, "", "Name the function that is running, and count the libraries and functions.", answer(FunctionStats(Nil(), 0, 0))))),
}

func functionRow(name string, arity int, class Class, flags string, keys []keyRange, syntax, summary string, early func([][]byte) *Reply, options ...option) *Spec {
	s := row(name, arity, class, flags, keys, "scripting", "7.0.0", syntax, summary, nil, append(options, level(keyspace.LevelFunctions))...)
	s.early = early
	return script(s)
}

var errNoFunction = Err("ERR Function not found")

// answer returns a Spec.early that always gives the same reply.
func answer(r Reply) func([][]byte) *Reply {
	return func([][]byte) *Reply { return new(r) }
}

// FunctionStats is the reply to FUNCTION STATS.
func FunctionStats(running Reply, libraries, functions int) Reply {
	counts := Map(BulkString("libraries_count"), Int(int64(libraries)), BulkString("functions_count"), Int(int64(functions)))
	return Map(BulkString("running_script"), running, BulkString("engines"), Map(BulkString("LUA"), counts))
}

// CheckFunctionFlush returns the reply to a FUNCTION FLUSH with wrong arguments, or nil.
func CheckFunctionFlush(args [][]byte) *Reply {
	switch {
	case len(args) > 3:
		return new(WrongSubcommand("function", args[1]))
	case len(args) == 3 && !hasWord(args[2:], "SYNC", "ASYNC"):
		return new(Err("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"))
	}
	return nil
}

func flushNoFunctions(args [][]byte) *Reply { return cmp.Or(CheckFunctionFlush(args), new(OK())) }

// ParseFunctionList reads the arguments of FUNCTION LIST. Without LIBRARYNAME, the pattern is "*".
func ParseFunctionList(args [][]byte) (pattern []byte, withCode bool, bad *Reply) {
	pattern = []byte("*")
	named := false // each option may come once
	for i := 2; i < len(args); i++ {
		switch {
		case !withCode && IsWord(args[i], "WITHCODE"):
			withCode = true
		case named || !IsWord(args[i], "LIBRARYNAME"):
			return nil, false, new(Err("ERR Unknown argument " + string(quote(args[i], maxOption))))
		case i+1 == len(args):
			return nil, false, new(Err("ERR library name argument was not given"))
		default:
			i++
			named, pattern = true, args[i]
		}
	}
	return pattern, withCode, nil
}

func listNoFunctions(args [][]byte) *Reply {
	_, _, bad := ParseFunctionList(args)
	return cmp.Or(bad, new(Array()))
}

// CheckFunctionRestore returns the reply to a FUNCTION RESTORE with wrong arguments, or nil.
func CheckFunctionRestore(args [][]byte) *Reply {
	switch {
	case len(args) > 4:
		return new(WrongSubcommand("function", args[1]))
	case len(args) == 4 && !hasWord(args[3:], "FLUSH", "APPEND", "REPLACE"):
		return new(Err("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."))
	case !rdb.Valid(args[2]):
		return new(Err("ERR DUMP payload version or checksum are wrong"))
	}
	return nil
}

func restoreNoFunctions(args [][]byte) *Reply {
	if bad := CheckFunctionRestore(args); bad != nil || len(args[2]) > len(rdb.DumpLibraries(nil)) {
		return bad
	}
	return new(OK())
}
