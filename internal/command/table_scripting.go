package command

// scriptingRows are the commands that package eval runs. EVAL_RO has the class Write too, so that
// the proposer evaluates it. Otherwise the data could change while the script runs.
var scriptingRows = []*Spec{
	script(row("eval", -3, Write, scripting, counted(2, changes), "scripting", "2.6.0", "script numkeys [key ...] [arg ...]", "Run a Lua script.", nil, NeedsCaller, differs("A script that raises an error has no effect, its time and memory are limited, and the ACL checks its keys only when it uses them."))),
	script(row("evalsha", -3, Write, scripting, counted(2, changes), "scripting", "2.6.0", "sha1 numkeys [key ...] [arg ...]", "Run a loaded Lua script, named by its SHA1.", nil, NeedsCaller, differs("It differs as EVAL does, and a new leader knows only the scripts of SCRIPT LOAD."))),
	script(row("eval_ro", -3, Write, "readonly "+scripting, counted(2, reads), "scripting", "7.0.0", "script numkeys [key ...] [arg ...]", "Run a Lua script that must not write.", nil, NeedsCaller, differs("Writes to its keys wait while it runs, its time and memory are limited, and the ACL checks its keys only when it uses them."))),
	script(row("evalsha_ro", -3, Write, "readonly "+scripting, counted(2, reads), "scripting", "7.0.0", "sha1 numkeys [key ...] [arg ...]", "Run a loaded Lua script that must not write, named by its SHA1.", nil, NeedsCaller, differs("It differs as EVAL_RO does, and a new leader knows only the scripts of SCRIPT LOAD."))),
	explained(container(row("script", -2, Connection, "", noKeys, "scripting", "2.6.0", "subcommand [argument ...]", "Load scripts, and forget them.", nil),
		script(row("script|load", 3, Write, "noscript stale", noKeys, "scripting", "2.6.0", "script", "Load a script on all nodes, for EVALSHA.", nil, differs("Loaded scripts are replicated, and survive a restart. Beyond 100,000 scripts or 256 MiB, the oldest are forgotten."))),
		script(row("script|exists", -3, ReadAll, "noscript", noKeys, "scripting", "2.6.0", "sha1 [sha1 ...]", "Tell which scripts are loaded.", nil)),
		script(row("script|flush", -2, Write, "noscript", noKeys, "scripting", "2.6.0", "[ASYNC|SYNC]", "Forget all loaded scripts.", nil, changesLeader)),
		script(row("script|kill", 2, ReadAll, "noscript allow_busy", noKeys, "scripting", "2.6.0", "", "Stop the script that is running. Nothing of it is applied.", nil, changesLeader, differs("It also stops a script that has written."))))),
}
