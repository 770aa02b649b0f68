package cli

import (
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// These variables contain the secret and the password.
const (
	SecretVariable   = flagset.SecretVariable
	PasswordVariable = flagset.PasswordVariable
)

// PasswordFile is the flag --password-file. Read sets Text to the password, if there is one.
type PasswordFile struct{ Path, Text string }

// Read takes the password from the file, or from the variable if no file is named.
func (p *PasswordFile) Read(lookup func(name string) (string, bool)) error {
	variable, _ := lookup(PasswordVariable)
	password, err := input.ReadPassword(p.Path, variable)
	if err != nil {
		return Usagef("%s: %v", p.Source(), err)
	}
	p.Text = password.Text
	return nil
}

// Source names the place from which the password comes.
func (p *PasswordFile) Source() string {
	if p.Path == "" {
		return PasswordVariable
	}
	return "--password-file"
}
