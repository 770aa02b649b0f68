package redismove

// This file reads what a key of raftcask has beyond Redis's data: flags and a lease.

import (
	"context"
)

// attributes are the flags that Consul's API has given a key, and whether a lease holds it. Only
// keys of database 0 have any.
type attributes struct {
	flags  string // a decimal number, or "" for 0
	leased bool
}

func attributesCommand(name string) command { return command{"CONSUL", "GET", name} }

// attributesIn reads the answer to attributesCommand. A refusal gives no attributes.
func attributesIn(answer any) attributes {
	entry := at(at(answer, 1), 0)
	a := attributes{flags: text(at(entry, 4)), leased: text(at(entry, 6)) != ""}
	if a.flags == "0" {
		a.flags = ""
	}
	return a
}

// withoutAttributed returns the keys that Redis's commands can copy whole, and concludes the others
// with a problem. Without its lease, a lock would be held for ever.
func (p *pair) withoutAttributed(ctx context.Context, keys []*key) (plain []*key, _ error) {
	if p.source == nil || !p.source.nodes[0].first.isRaftcask() || p.number != 0 {
		return keys, nil
	}
	for len(keys) > 0 { // in batches, because the answers have the values too
		batch := keys[:fitting(keys)]
		keys = keys[len(batch):]
		var asked []command
		for _, k := range batch {
			asked = append(asked, attributesCommand(k.name))
		}
		answers, err := p.from(ctx, asked...)
		if err != nil {
			return nil, err
		}
		for i, k := range batch {
			const advice = "; --exclude leaves it out"
			var why error
			switch a := attributesIn(answers[i].Value); {
			case answers[i].Err != nil && !lacksCommand(answers[i].Err):
				why = problem("it is not known whether it has a lease or flags: " + answers[i].Err.Error())
			case a.leased:
				why = problem("it belongs to a lease, and would stay for ever without it" + advice)
			case a.flags != "":
				why = problem("it has flags of Consul's API, which only a backup keeps" + advice)
			default:
				plain = append(plain, k)
				continue
			}
			_ = p.conclude(k, why) // a problem ends nothing
		}
	}
	return plain, nil
}
