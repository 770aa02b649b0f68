package command

// This file has the rows of functions, which package eval runs.

import "github.com/raftcask/raftcask/internal/data/rdb"

const callSyntax = "function numkeys [key ...] [arg ...]"

var functionRows = []*Spec{
	functionRow("fcall", -3, Write, scripting, counted(2, changes), callSyntax, "Call a function of a loaded library.", NeedsCaller,
		differs("A function that raises an error has no effect, its time and memory are limited, and the local variables of a library are reset for each call.")),
	functionRow("fcall_ro", -3, Write, "readonly "+scripting, counted(2, reads), callSyntax, "Call a function that has the flag no-writes.", NeedsCaller,
		differs("Its time and memory are limited, and the local variables of a library are reset for each call.")),
	explained(container(row("function", -2, Connection, "", noKeys, "scripting", "7.0.0", "subcommand [argument ...]", "Load libraries of functions, list them, and delete them.", nil),
		functionRow("function|delete", 3, Write, "write noscript", noKeys, "library-name", "Delete a library with its functions.", in("write")),
		functionRow("function|dump", 2, ReadAll, "noscript", noKeys, "", "Return all libraries in Redis's own format."),
		functionRow("function|flush", -2, Write, "write noscript", noKeys, "[ASYNC|SYNC]", "Delete all libraries.", in("write")),
		functionRow("function|kill", 2, ReadAll, "noscript allow_busy", noKeys, "", "Stop the function that is running. Nothing of it is applied.",
			changesLeader, differs("It also stops a function that has written.")),
		functionRow("function|list", -2, ReadAll, "noscript", noKeys, "[LIBRARYNAME library-name-pattern] [WITHCODE]", "List the libraries with their functions."),
		functionRow("function|load", -3, Write, "write denyoom noscript", noKeys, "[REPLACE] function-code", "Load a library on all nodes.", in("write")),
		functionRow("function|restore", -3, Write, "write denyoom noscript", noKeys, "serialized-value [FLUSH|APPEND|REPLACE]", "Load the libraries that FUNCTION DUMP returned, here or on a Redis server.", in("write")),
		functionRow("function|stats", 2, ReadAll, "noscript allow_busy", noKeys, "", "Name the function that is running, and count the libraries and functions."))),
}

func functionRow(name string, arity int, class Class, flags string, keys []keyRange, syntax, summary string, options ...option) *Spec {
	return script(row(name, arity, class, flags, keys, "scripting", "7.0.0", syntax, summary, nil, options...))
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
