// Command manpage prints the manual page raftcask(1), made from the program's own help.
//
//	go run ./cmd/internal/manpage v1.2.3 2026-01-31 > raftcask.1
package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/program"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: manpage VERSION DATE")
		os.Exit(2)
	}
	if _, err := os.Stdout.WriteString(page(program.Commands(), os.Args[1], os.Args[2])); err != nil {
		fmt.Fprintln(os.Stderr, "manpage:", err)
		os.Exit(1)
	}
}

const ending = `.SH EXIT STATUS
0 means done, 1 refused or failed, 2 a mistake in the command line or the configuration.
.SH FILES
.TP
.I /etc/raftcask/raftcask.yaml
The settings of the node that raftcask.service runs.
.TP
.I /var/lib/raftcask
Its data.
.TP
.I ~/.raftcask
Variables for the commands that talk to a cluster, one NAME=value a line.
`

// page returns the manual page in roff.
func page(root *cobra.Command, version, date string) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH RAFTCASK 1 %q %q\n.nh\n.ad l\n", date, "raftcask "+version)
	fmt.Fprintf(&b, ".SH NAME\nraftcask \\- %s\n", escape(root.Short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B raftcask\n.I command\n[flags]\n.SH DESCRIPTION\n%s.SH COMMANDS\n", paragraphs(root.Long))
	writeCommands(&b, root)
	return b.String() + ending
}

func writeCommands(b *strings.Builder, parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		if !cmd.IsAvailableCommand() {
			continue
		}
		text := cmd.Long
		if text == "" {
			text = cmd.Short + "."
		}
		fmt.Fprintf(b, ".SS %s\n%s", escape(cmd.UseLine()), paragraphs(text))
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { writeFlag(b, f) })
		writeCommands(b, cmd)
	}
}

func writeFlag(b *strings.Builder, f *pflag.Flag) {
	if f.Hidden {
		return
	}
	value, usage := pflag.UnquoteUsage(f)
	switch f.DefValue {
	case "", "0", "0s", "false", "[]":
	default:
		usage += " (default " + f.DefValue + ")"
	}
	fmt.Fprintf(b, ".TP\n\\fB%s\\fR \\fI%s\\fR\n%s\n", escape("--"+f.Name), escape(value), escape(usage))
}

// paragraphs turns help into roff. A paragraph with an indented line keeps its layout.
func paragraphs(text string) string {
	var out []string
	for p := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		if p = escape(p) + "\n"; strings.Contains("\n"+p, "\n ") {
			p = ".nf\n" + p + ".fi\n"
		}
		out = append(out, p)
	}
	return strings.Join(out, ".PP\n")
}

// escape keeps roff from reading text as requests, and from changing the dashes and quotes that a
// reader may paste into a shell.
func escape(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, `"`, `\(dq`, "…", "...").Replace(text)
	return strings.ReplaceAll("\n"+text, "\n.", "\n\\&.")[1:]
}
