package command

// There are no functions here. Tools send FUNCTION FLUSH to reset a server, and FUNCTION LIST or
// DUMP to copy one, so these commands answer as Redis does while it has no functions. The client's
// own node answers them, because a leader of an earlier version does not know them.

import (
	"github.com/raftcask/raftcask/command/internal/rdb"
)

const noFunctions = differs("There are no functions; use EVAL.")

var functionRows = []*Spec{
	row("fcall", -3, Connection, scripting, counted(2, changes), "scripting", "7.0.0", "function numkeys [key ...] [arg ...]", "Answer that there is no such function.", answer(errNoFunction), noFunctions),
	row("fcall_ro", -3, Connection, "readonly "+scripting, counted(2, reads), "scripting", "7.0.0", "function numkeys [key ...] [arg ...]", "Answer that there is no such function.", answer(errNoFunction), noFunctions),
	explained(container(row("function", -2, Connection, "", noKeys, "scripting", "7.0.0", "subcommand [argument ...]", "Answer as a server without functions does.", nil, noFunctions),
		row("function|delete", 3, Connection, "write noscript", noKeys, "scripting", "7.0.0", "library-name", "Answer that there is no such library.", answer(Err("ERR Library not found")), in("write")),
		row("function|dump", 2, Connection, "noscript", noKeys, "scripting", "7.0.0", "", "Return a payload without any library.", answer(Bulk(rdb.Empty()))),
		row("function|flush", -2, Connection, "write noscript", noKeys, "scripting", "7.0.0", "[ASYNC|SYNC]", "Accepted; there is nothing to delete.", runFunctionFlush, in("write")),
		row("function|kill", 2, Connection, "noscript allow_busy", noKeys, "scripting", "7.0.0", "", "Answer that no function is running.", answer(Err("NOTBUSY No scripts in execution right now."))),
		row("function|list", -2, Connection, "noscript", noKeys, "scripting", "7.0.0", "[LIBRARYNAME library-name-pattern] [WITHCODE]", "Return an empty list.", runFunctionList),
		row("function|load", -3, Connection, "write denyoom noscript", noKeys, "scripting", "7.0.0", "[REPLACE] function-code", "Refused; use SCRIPT LOAD.", answer(errNoLibraries), in("write"), noFunctions),
		row("function|restore", -3, Connection, "write denyoom noscript", noKeys, "scripting", "7.0.0", "serialized-value [FLUSH|APPEND|REPLACE]", "Accept a payload without any library.", runFunctionRestore, in("write"), noFunctions),
		row("function|stats", 2, Connection, "noscript allow_busy", noKeys, "scripting", "7.0.0", "", "Count no libraries and no functions.", answer(noFunctionStats)))),
}

var (
	errNoFunction   = Err("ERR Function not found")
	errNoLibraries  = Err("ERR functions are not supported: use SCRIPT LOAD and EVALSHA")
	noFunctionStats = Map(
		BulkString("running_script"), Nil(),
		BulkString("engines"), Map(BulkString("LUA"), Map(BulkString("libraries_count"), Int(0), BulkString("functions_count"), Int(0))),
	)
)

// answer returns a Run function that always gives the same reply.
func answer(r Reply) func(Tx, [][]byte) Reply {
	return func(Tx, [][]byte) Reply { return r }
}

func runFunctionFlush(_ Tx, args [][]byte) Reply {
	switch {
	case len(args) > 3:
		return WrongSubcommand("function", args[1])
	case len(args) == 3 && !hasWord(args[2:], "SYNC", "ASYNC"):
		return Err("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	}
	return OK()
}

func runFunctionList(_ Tx, args [][]byte) Reply {
	code, named := false, false // each option may come once
	for i := 2; i < len(args); i++ {
		switch {
		case !code && IsWord(args[i], "WITHCODE"):
			code = true
		case named || !IsWord(args[i], "LIBRARYNAME"):
			return Err("ERR Unknown argument " + string(quote(args[i], maxOption)))
		case i+1 == len(args):
			return Err("ERR library name argument was not given")
		default:
			named = true
			i++
		}
	}
	return Array()
}

func runFunctionRestore(_ Tx, args [][]byte) Reply {
	switch payload := args[2]; {
	case len(args) > 4:
		return WrongSubcommand("function", args[1])
	case len(args) == 4 && !hasWord(args[3:], "FLUSH", "APPEND", "REPLACE"):
		return Err("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
	case !rdb.Valid(payload):
		return Err("ERR DUMP payload version or checksum are wrong")
	case len(payload) > len(rdb.Empty()):
		return errNoLibraries
	}
	return OK()
}
