package cli

import (
	"encoding/json"
	"io"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// Output is the flag --output: the form in which a command prints its result.
type Output string

// The forms.
const (
	Text Output = "text"
	JSON Output = "json"
)

// Register adds the flag.
func (o *Output) Register(cmd *cobra.Command) {
	*o = Text
	cmd.Flags().Var(flagset.Choice((*string)(o), string(Text), string(JSON)), "output", "form of the result")
}

// Result is something that a command prints.
type Result interface{ WriteText(io.Writer) error }

// Print writes a result in the form that was asked for.
func (o Output) Print(w io.Writer, r Result) error {
	if o != JSON {
		return r.WriteText(w)
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(r)
}
