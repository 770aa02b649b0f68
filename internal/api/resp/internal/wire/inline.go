package wire

import "github.com/raftcask/raftcask/internal/sys/input"

// inline reads a command that a person types: words on a line, with quotes around those that
// contain spaces. After an empty line, Args is empty.
func (p *Parser) inline() (found bool, err error) {
	end, err := p.line("too big inline request")
	if err != nil || end < 0 {
		return false, err
	}
	words, ok := input.SplitWords(p.buf[p.r:end])
	if !ok {
		return false, errUnquoted
	}
	p.r = end + 1
	p.cost, p.Refusal = 0, nil
	for _, word := range words {
		p.charge(len(word))
	}
	p.Args = words
	return true, nil
}
