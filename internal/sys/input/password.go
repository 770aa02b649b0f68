package input

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// ErrEmpty means that the file of a password has nothing but line ends.
var ErrEmpty = errors.New("the file is empty")

// Password is what a file or a variable says about a password.
type Password struct {
	// Text is the password as its author sees it: decoded, and without spaces and line ends around
	// it. It is empty only if no password was given.
	Text string
	// Verbatim has the bytes themselves, if they differ from Text; for a file, without the final
	// line ends. Earlier releases store this form, so a client tries it if Text is refused.
	Verbatim string
	// Flaw says why a cluster must not get this password. Text is then verbatim.
	Flaw error
}

// ReadPassword returns the password in a file. If path is empty, it returns the one in variable,
// which is the value of an environment variable.
func ReadPassword(path, variable string) (Password, error) {
	data, verbatim := []byte(variable), variable
	if path != "" {
		var err error
		if data, err = ReadFile(path); errors.Is(err, fs.ErrNotExist) && !strings.HasPrefix(path, "/") && !strings.HasPrefix(path, ".") {
			// The name stays out of the message: it may be the password itself.
			return Password{}, fmt.Errorf("%w: the name of a file is needed, not the password itself", fs.ErrNotExist)
		}
		if err != nil {
			return Password{}, err
		}
		verbatim = strings.TrimRight(string(data), "\r\n")
	}
	switch text := Trim(Decode(data)); {
	case path != "" && verbatim == "":
		return Password{}, fmt.Errorf("%s: %w", path, ErrEmpty)
	case len(verbatim) > MaxValueBytes:
		return Password{}, errors.New("the password is longer than 64 KiB")
	case strings.Contains(text, "\n"):
		return Password{Text: verbatim, Flaw: errors.New("the password has more than one line")}, nil
	case text == verbatim:
		return Password{Text: text}, nil
	case text == "":
		return Password{Text: verbatim, Flaw: errors.New("the password has only spaces or line ends")}, nil
	default:
		return Password{Text: text, Verbatim: verbatim}, nil
	}
}
