package acl

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// Describe answers the subcommands of ACL that change nothing; args[2:] are their arguments.
func (u *Users) Describe(sub string, args [][]byte) command.Reply {
	switch sub {
	case "users":
		return texts(u.Names())
	case "list":
		lines := u.Names()
		for i, name := range lines {
			lines[i] = u.byName[name].String()
		}
		return texts(lines)
	case "getuser":
		return u.Find(string(args[2])).describe()
	case "cat":
		return listCategory(args)
	case "genpass":
		return generate(args)
	}
	return u.dryRun(args[2:])
}

func texts(list []string) command.Reply {
	out := make([]command.Reply, len(list))
	for i := range list {
		out[i] = command.BulkString(list[i])
	}
	return command.Array(out...)
}

func (u *User) describe() command.Reply {
	if u == nil {
		return command.Nil()
	}
	fields := []command.Reply{
		command.BulkString("flags"), command.Set(texts(u.flags()).Elems()...),
		command.BulkString("passwords"), texts(u.passwords),
		command.BulkString("commands"), command.BulkString(u.commandText()),
		command.BulkString("keys"), command.BulkString(u.keyText()),
		command.BulkString("channels"), command.BulkString(u.channelText()),
		command.BulkString("selectors"), command.Array(),
	}
	if len(u.etcd.roles) > 0 { // other users look exactly as in Redis
		fields = append(fields, command.BulkString("roles"), texts(u.etcd.roles))
	}
	return command.Map(fields...)
}

func listCategory(args [][]byte) command.Reply {
	switch len(args) {
	case 2:
		return texts(categories)
	case 3:
		for _, c := range categories {
			if strings.EqualFold(c, string(args[2])) {
				return texts(members(c))
			}
		}
		return command.Err(fmt.Sprintf("ERR Unknown category '%.128s'", args[2]))
	}
	return command.WrongSubcommand("ACL", args[1])
}

func generate(args [][]byte) command.Reply {
	bits, ok := int64(256), true
	if len(args) > 3 {
		return command.WrongSubcommand("ACL", args[1])
	}
	if len(args) == 3 {
		bits, ok = command.ParseInt(args[2])
	}
	if !ok {
		return command.Err("ERR value is not an integer or out of range")
	}
	if bits <= 0 || bits > 4096 {
		return command.Err("ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
	}
	random := make([]byte, (bits+7)/8)
	_, _ = rand.Read(random) // never fails
	return command.BulkString(hex.EncodeToString(random)[:(bits+3)/4])
}

func (u *Users) dryRun(args [][]byte) command.Reply {
	user := u.Find(string(args[0]))
	if user == nil {
		return command.Err(fmt.Sprintf("ERR User '%.128s' not found", args[0]))
	}
	spec, ok := command.Find(args[1])
	switch {
	case !ok:
		return command.Err(fmt.Sprintf("ERR Command '%.128s' not found", args[1]))
	case !spec.AcceptsArgs(len(args) - 1):
		return command.WrongArgs(spec.Name)
	}
	if why := user.refusalByRules(spec, args[1:]); why != "" {
		return command.BulkString(why)
	}
	return command.OK()
}
