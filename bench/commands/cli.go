package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var cliGroups = []callGroup[*user]{
	{manyKeys.named("command line keys"), (*user).setKeys, []call[*user]{
		{name: "get", do: cli("get k/{r}")},
		{name: "set", do: cli("set k/{r} v{i}")},
		{name: "del", prepare: (*user).setOther, do: cli("del other")},
		{name: "list of a short prefix", do: cli("list k/{n-1}")},
		{name: "list of one folder", do: cli("list --separator /")},
		{name: "list of all", do: cli("list --values")},
		{name: "watch of one existing key", do: cli("watch --key k/{r} --existing --count 1")},
		{name: "lock", do: cli("lock name -- true")},
		{name: "cluster status", do: cli("cluster status")},
		{name: "export of a short prefix", do: cli("export - --prefix k/{n-1}")},
		{name: "export of all", do: cli("export -")},
		{name: "verify of all", prepare: (*user).export, do: cli("verify keys.jsonl")},
		{name: "import of all", prepare: (*user).exportAndFlush, do: cli("import keys.jsonl")},
		{name: "del of all", prepare: (*user).setKeys, do: cli("del --prefix k/")},
	}},
	{manyElements.named("command line collections"), (*user).addElements, []call[*user]{
		{name: "list", do: cli("list --values")},
		{name: "get of all fields", do: cli("get hash")},
		{name: "get of all elements", do: cli("get list")},
		{name: "get of all members", do: cli("get zset")},
		{name: "get of all entries", do: cli("get stream")},
		{name: "do of all members", do: cli("do SMEMBERS set")},
	}},
	{longValue.named("command line value"), (*user).setLong, []call[*user]{
		{name: "get of all bytes", do: cli("get k/")},
		{name: "list of the name", do: cli("list")},
		{name: "list of all bytes", do: cli("list --values")},
	}},
}

// cli runs the node's program in a temporary directory. The line may have the names of rows.txt.
func cli(line string) action[*user] {
	return func(u *user, v *values) error {
		bin, err := filepath.Abs(u.server.bin)
		if err != nil {
			return err
		}
		var stderr bytes.Buffer
		cmd := exec.CommandContext(u.ctx, bin, strings.Fields(v.insert(line, 0))...)
		cmd.Dir, cmd.Stderr = u.workDir(), &stderr
		// The program must find none of the settings of whoever runs the benchmark.
		cmd.Env = []string{"RAFTCASK_ADDR=" + u.server.RespAddr, "HOME=" + cmd.Dir, "PATH=" + os.Getenv("PATH")}
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, &stderr)
		}
		return nil
	}
}

func (u *user) workDir() string { return filepath.Dir(u.server.Dir) }

func (u *user) export(v *values) error {
	if err := os.RemoveAll(filepath.Join(u.workDir(), "keys.jsonl")); err != nil {
		return err
	}
	return cli("export keys.jsonl --prefix k/")(u, v)
}

func (u *user) exportAndFlush(v *values) error {
	if err := u.export(v); err != nil {
		return err
	}
	return u.Flush(u.ctx)
}
