package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// maxNamedClients keeps a finding readable.
const maxNamedClients = 20

// transitions are the changes of security during which nodes serve old and new clients.
var transitions = []struct {
	lack                  vitals.Lack
	status                Status
	state, without, final string
}{
	{vitals.LacksTLS, Action, "--tls-optional lets clients in without TLS", "without TLS",
		"restart one node at a time without --tls-optional"},
	{vitals.LacksCertificate, Action, "--mtls-optional lets clients in without a certificate", "without a certificate",
		"restart one node at a time without --mtls-optional"},
	{vitals.LacksPassword, Note, "a password for the user default would lock out the clients that do not log in", "without a login",
		"set that password"},
}

// lackingClients reports each change of security that is not complete, with the clients of all
// nodes that still have to make it.
func (e *exam) lackingClients() {
	for _, t := range transitions {
		var nodes []string
		var lists []vitals.Lacking
		final := t.final
		for _, n := range e.measured {
			list, tolerated := n.Vitals.Lacks(t.lack)
			if !tolerated {
				continue
			}
			nodes, lists = append(nodes, n.ID), append(lists, list)
			if plain, optional := n.Vitals.Lacks(vitals.LacksTLS); optional && t.lack == vitals.LacksCertificate {
				lists, final = append(lists, plain), "restart one node at a time without --tls-optional and --mtls-optional"
			}
		}
		final += " (docs/hardening.md)."
		text, remedy := t.state+"; none has come lately", "When all clients have had time to connect, "+final
		if names := nameClients(lists); names != "" {
			text, remedy = fmt.Sprintf("%s. Clients %s: %s", t.state, t.without, names), "Change these clients, and then "+final
		}
		for _, id := range nodes {
			e.add(t.status, id, text, remedy)
		}
	}
}

// nameClients merges the lists of several nodes.
func nameClients(lists []vitals.Lacking) string {
	merged, more := map[[2]string]vitals.Client{}, false
	for _, list := range lists {
		more = more || list.Unlisted > 0
		for _, c := range list.Clients {
			key := [2]string{c.Host, c.Port}
			if known, seen := merged[key]; seen {
				c.Connections += known.Connections
				c.AbsentMS = min(c.AbsentMS, known.AbsentMS)
			}
			merged[key] = c
		}
	}
	clients := slices.SortedFunc(maps.Values(merged), vitals.Client.Compare)
	var names []string
	for _, c := range clients[:min(len(clients), maxNamedClients)] {
		when := "connected"
		if c.Connections == 0 {
			when = "left " + span(max(time.Duration(c.AbsentMS)*time.Millisecond, time.Second)) + " ago"
		}
		names = append(names, fmt.Sprintf("%s (%s port, %s)", c.Host, c.Port, when))
	}
	if more || len(clients) > maxNamedClients {
		names = append(names, "and more")
	}
	return strings.Join(names, ", ")
}
