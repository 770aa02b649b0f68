package command

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
)

// ErrTooLarge is wrapped by the error of Tx.Put if the value is longer than the store accepts.
var ErrTooLarge = errors.New("value too large")

// ErrGone is the cause of a context that ends because the client's connection is closed.
var ErrGone = errors.New("the client is gone")

// Several commands share these replies. The texts are Redis's.
var (
	errSyntax      = Err("ERR syntax error")
	errNotInteger  = Err("ERR value is not an integer or out of range")
	errNotFloat    = Err("ERR value is not a valid float")
	errOverflow    = Err("ERR increment or decrement would overflow")
	errNoKey       = Err("ERR no such key")
	errTooLong     = Err("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
	errOffsetRange = Err("ERR offset is out of range")
	errDBIndex     = Err("ERR DB index is out of range")
	errDBNumber    = Err("ERR value is out of range, value must between -2147483648 and 2147483647")
)

// Functions that a command calls may end the command with panic(reply), if an argument is wrong or
// a key cannot be read. Call.Run catches the panic and returns the reply.

// must ends the command if a method of Tx returned an error. Then nothing of the command is
// applied: commands read values before they write, and a failed write undoes the earlier ones.
func must(err error) {
	switch {
	case errors.Is(err, ErrTooLarge):
		panic(Err(errTooLong.text + limitHint))
	case err != nil:
		panic(Err("ERR " + err.Error()))
	}
}

// fetchAny is Tx.Get, but ends the command if there is an error. It returns the record, which may be
// the head of a tree; fetch returns the value of a string.
func fetchAny(tx Tx, key []byte) (value []byte, meta Meta, found bool) {
	value, meta, found, err := tx.Get(key)
	must(err)
	return value, meta, found
}

// fetchPart is fetchAny for the bytes from … to-1 of a record, as far as they exist. meta.ValueLen
// has the length of the whole record. So a command can ask for the start of a record that may be
// long, and has all of a short one.
func fetchPart(tx Tx, key []byte, from, to int) (part []byte, meta Meta, found bool) {
	part, meta, found, err := tx.GetPart(key, from, to)
	must(err)
	return part, meta, found
}

// integer is ParseInt, but ends the command if arg is not an integer.
func integer(arg []byte) int64 {
	n, ok := ParseInt(arg)
	if !ok {
		panic(errNotInteger)
	}
	return n
}

// WrongArgs is the reply to a command with a wrong number of arguments. name is in lower case; a
// subcommand is written "client|setname".
func WrongArgs(name string) Reply {
	return Err("ERR wrong number of arguments for '" + name + "' command")
}

func badExpire(name []byte) Reply {
	return Err("ERR invalid expire time in '" + strings.ToLower(string(name)) + "' command")
}

// These limit how much of a client's own text an error repeats.
const (
	maxQuoted = 128  // Redis's limit for names
	maxOption = 1024 // for unknown options, which Redis repeats in full
)

// UnknownCommand is the reply to a name that is not in the table. As in Redis, it quotes the
// arguments, so that the client's log shows the cause. A command of Redis gets its reason instead.
func UnknownCommand(args [][]byte) Reply {
	if name := string(args[0][:min(len(args[0]), maxQuoted)]); !strings.Contains(name, "|") {
		if refusal, ok := refuseAbsent(name); ok {
			return refusal
		}
	}
	var quoted strings.Builder
	for _, arg := range args[1:] {
		if quoted.Len() >= maxQuoted {
			break
		}
		fmt.Fprintf(&quoted, "'%s' ", quote(arg, maxQuoted-quoted.Len()))
	}
	return Err(fmt.Sprintf("ERR unknown command '%s', with args beginning with: %s", quote(args[0], maxQuoted), quoted.String()))
}

// UnknownSubcommand is the reply to an unknown subcommand of a command such as CLIENT or CONFIG.
func UnknownSubcommand(container string, sub []byte) Reply {
	if refusal, ok := refuseAbsent(container + "|" + string(sub[:min(len(sub), maxQuoted)])); ok {
		return refusal
	}
	return Err(fmt.Sprintf("ERR unknown subcommand '%s'. Try %s HELP.", quote(sub, maxQuoted), strings.ToUpper(container)))
}

// WrongSubcommand is the reply when a subcommand that has an optional argument gets too many
// arguments.
func WrongSubcommand(container string, sub []byte) Reply {
	return Err(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%s'. Try %s HELP.", quote(sub, maxQuoted), strings.ToUpper(container)))
}

// Quote returns the part of a client's text that an error may repeat.
func Quote(name []byte) string { return string(quote(name, maxQuoted)) }

// quote returns at most limit bytes of b, and stops before a NUL byte. Redis does the same, because
// it prints C strings.
func quote(b []byte, limit int) []byte {
	if i := bytes.IndexByte(b, 0); i >= 0 {
		b = b[:i]
	}
	return b[:min(len(b), limit)]
}
