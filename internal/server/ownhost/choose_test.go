package ownhost

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

var (
	public  = machine.Address{Prefix: netip.MustParsePrefix("203.0.113.1/24"), Interface: "eth0"}
	private = machine.Address{Prefix: netip.MustParsePrefix("10.0.0.1/24"), Interface: "eth1"}
	moved   = machine.Address{Prefix: netip.MustParsePrefix("10.9.0.1/32"), Interface: "eth1"}
	ipv6    = machine.Address{Prefix: netip.MustParsePrefix("2001:db8::1/64"), Interface: "eth1"}
	docker  = machine.Address{Prefix: netip.MustParsePrefix("172.17.0.1/16"), Interface: "docker0", Internal: true}

	temporary = machine.Address{Prefix: netip.MustParsePrefix("2001:db8::7e3/64"), Interface: "eth1", Temporary: true}
	otherIPv6 = machine.Address{Prefix: netip.MustParsePrefix("fd00::1/64"), Interface: "eth1"}
	floating  = machine.Address{Prefix: netip.MustParsePrefix("2001:db8::100/64"), Interface: "eth1"}
	marked    = machine.Address{Prefix: netip.MustParsePrefix("2001:db8::100/128"), Interface: "eth1", Deprecated: true}
	secondary = machine.Address{Prefix: netip.MustParsePrefix("10.0.0.100/32"), Interface: "eth1"}
	balancer  = machine.Address{Prefix: netip.MustParsePrefix("10.0.0.100/32"), Interface: "lo", Internal: true, Loopback: true}

	errNoName = errors.New("no such host")
)

func has(own ...machine.Address) []machine.Address { return own }
func near(a machine.Address) []route               { return []route{{a, a.Addr().Next()}} }
func far(a machine.Address) []route                { return []route{{a, netip.MustParseAddr("198.51.100.1")}} }
func self(a machine.Address) []route               { return []route{{a, a.Addr()}} }
func tried(a machine.Address) record               { return record{Host: a.Addr(), Interface: a.Interface} }
func worked(a machine.Address) record              { return record{a.Addr(), a.Interface, true, netip.Addr{}} }

func TestNodeAdvertisesWhatOthersReach(t *testing.T) {
	all, atBridge := has(public, private, docker), []route{{docker, docker.Addr()}}
	for name, tc := range map[string]struct {
		facts Facts
		want  machine.Address
		waits bool
	}{
		"rented server":               {Facts{own: has(docker, public)}, public, false},
		"only IPv6":                   {Facts{own: has(docker, ipv6)}, ipv6, false},
		"only a bridge":               {Facts{own: has(docker)}, docker, false},
		"private network":             {Facts{own: all}, private, false},
		"join decides":                {Facts{own: all, seeds: far(public)}, public, false},
		"others in containers":        {Facts{own: all, seeds: near(docker)}, docker, false},
		"no route":                    {Facts{own: has(docker), seedErr: native.ErrNoRoute}, machine.Address{}, true},
		"late names, one network":     {Facts{own: has(public, ipv6, docker), seedErr: errNoName}, public, false},
		"late names, two networks":    {Facts{own: all, seedErr: errNoName}, private, true},
		"late names, member":          {Facts{own: all, seedErr: errNoName, last: worked(public)}, public, false},
		"late names, upgrade":         {Facts{own: all, seedErr: errNoName, members: far(public)}, public, false},
		"upgrade":                     {Facts{own: all, members: near(public)}, private, false},
		"upgrade from a bridge":       {Facts{own: has(public, docker), members: append(atBridge, far(public)...)}, public, false},
		"upgrade on one machine":      {Facts{own: has(public, docker), members: atBridge}, docker, false},
		"wrong guess":                 {Facts{own: all, members: near(public), last: tried(private)}, public, false},
		"right guess":                 {Facts{own: all, members: near(public), last: worked(private)}, private, false},
		"new interface":               {Facts{own: all, last: tried(public)}, public, false},
		"late route":                  {Facts{own: all, seeds: far(public), last: worked(private)}, private, false},
		"changed join":                {Facts{own: all, seeds: near(private), last: worked(public)}, private, false},
		"late interface":              {Facts{own: has(public, ipv6), members: far(public), last: worked(private)}, public, true},
		"late network, alone":         {Facts{own: has(docker), last: tried(public)}, docker, true},
		"new lease":                   {Facts{own: has(moved), members: far(moved), last: worked(private)}, moved, false},
		"new machine":                 {Facts{own: has(public), members: near(public), last: worked(private)}, public, false},
		"temporary, guessed":          {Facts{own: has(temporary, ipv6)}, ipv6, false},
		"temporary, by route":         {Facts{own: has(otherIPv6, temporary, ipv6), seeds: near(temporary)}, ipv6, false},
		"temporary, member":           {Facts{own: has(temporary, ipv6), members: near(temporary), last: worked(temporary)}, ipv6, false},
		"temporary, expired":          {Facts{own: has(ipv6), members: near(ipv6), last: worked(temporary)}, ipv6, false},
		"only temporary":              {Facts{own: has(temporary), seeds: near(temporary)}, temporary, false},
		"floating":                    {Facts{own: has(floating, ipv6), seeds: slices.Concat(near(floating), self(ipv6))}, ipv6, false},
		"floating, also in join":      {Facts{own: has(floating, ipv6), seeds: slices.Concat(self(floating), near(floating), self(ipv6))}, ipv6, false},
		"floating, has moved":         {Facts{own: has(ipv6), seeds: slices.Concat(near(ipv6), self(ipv6)), last: worked(floating)}, ipv6, false},
		"floating, deprecated":        {Facts{own: has(marked, ipv6), seeds: slices.Concat(near(ipv6), self(marked))}, ipv6, false},
		"floating, in IPv4":           {Facts{own: has(private, secondary), seeds: slices.Concat(near(private), self(secondary))}, private, false},
		"floating, comes to a member": {Facts{own: has(floating, ipv6), seeds: slices.Concat(near(ipv6), self(floating)), last: worked(ipv6)}, ipv6, false},
		"balancer on lo":              {Facts{own: has(balancer, public)}, public, false},
		"join names the balancer":     {Facts{own: has(balancer, public), seeds: []route{{balancer, balancer.Addr()}}}, public, false},
		"balancer was chosen":         {Facts{own: has(balancer, public), last: tried(balancer)}, public, false},
		"routed address on lo":        {Facts{own: has(balancer, public), seeds: far(balancer)}, balancer, false},
		"recovered elsewhere":         {Facts{own: has(public), last: worked(private)}, public, false},
	} {
		tc.facts.knowsMembers = len(tc.facts.members) > 0
		if got := tc.facts.Choose(); got.Host != tc.want.Addr() || (got.Doubt != "") != tc.waits {
			t.Errorf("%s: got %v (%s), with the doubt %q", name, got.Host, got.Reason, got.Doubt)
		}
	}
}

func TestMemberAtTheAddressOfABalancerIsWarned(t *testing.T) {
	for from, want := range map[machine.Address]bool{private: true, balancer: false} {
		got := Facts{own: has(balancer, private), members: far(from), knowsMembers: true, last: worked(balancer)}.Choose()
		if got.Host != balancer.Addr() || got.MayBeShared != want {
			t.Errorf("with routes from %v: %+v", from, got)
		}
	}
}

func TestNodeThatStartsBeforeItsNetworkWaits(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		for namesAfter, want := range map[time.Duration]machine.Address{doubtTimeout / 2: public, 2 * doubtTimeout: private} {
			online := time.Now().Add(5 * doubtTimeout)
			got, err := Await(t.Context(), slog.New(slog.DiscardHandler), func() (Facts, error) {
				switch since := time.Since(online); {
				case since < 0:
					return Facts{seedErr: native.ErrNoRoute}, nil
				case since < namesAfter:
					return Facts{own: has(public, private), seedErr: errNoName}, nil
				}
				return Facts{own: has(public, private), seeds: near(public)}, nil
			})
			if err != nil || got.Host != want.Addr() {
				t.Errorf("names after %v: got %v, %v", namesAfter, got.Host, err)
			}
		}
	})
}

func TestGuessDoesNotReplaceAWorkingAddress(t *testing.T) {
	fs, dir := vfs.OS(), t.TempDir()
	for i, start := range []struct {
		own     machine.Address
		reached bool
		want    record
	}{{private, false, tried(private)}, {private, true, worked(private)}, {public, false, worked(private)}, {public, true, worked(public)}} {
		choice := Facts{own: has(start.own), last: readHint[record](fs, dir, recordFile)}.Choose()
		err := choice.Save(fs, dir, start.reached)
		if got := readHint[record](fs, dir, recordFile); err != nil || got != start.want {
			t.Errorf("start %d: got %v, %v", i, got, err)
		}
	}
}

func TestNodeIsReachedWhereItReachesTheOthers(t *testing.T) {
	addrs, err := machine.Addresses()
	if err != nil {
		t.Fatal(err)
	}
	for _, own := range addrs {
		facts, err := Gather(t.Context(), vfs.OS(), t.TempDir(), []string{"127.0.0.1:1", net.JoinHostPort(own.Addr().String(), "1")})
		if got := facts.Choose().Host; err != nil || got != own.Addr() {
			t.Errorf("the others are reached from %s, and are told %s, %v", own, got, err)
		}
	}
}

// runMember starts a member with the record in dir, and returns the host that it advertises.
func runMember(t *testing.T, dir string, f Facts, reached bool) netip.Addr {
	t.Helper()
	f.last, f.knowsMembers = readHint[record](vfs.OS(), dir, recordFile), true
	choice := f.Choose()
	if err := choice.Save(vfs.OS(), dir, reached); err != nil {
		t.Fatal(err)
	}
	return choice.Host
}

func TestUpgradedMemberKeepsItsAddressAfterAQuickRestart(t *testing.T) {
	dir, facts := t.TempDir(), Facts{own: has(public, private), members: near(public)}
	for i, reached := range []bool{false, false, true, false} {
		if got := runMember(t, dir, facts, reached); got != private.Addr() {
			t.Errorf("start %d: got %v", i, got)
		}
	}
}

func TestRestartCorrectsTheWrongGuessOfAnEarlierRelease(t *testing.T) {
	dir, facts := t.TempDir(), Facts{own: has(public, private), members: near(public), knowsMembers: true}
	choice := facts.Choose()
	choice.NoteUnreached()
	err := choice.Save(vfs.OS(), dir, false)
	if got := runMember(t, dir, facts, false); err != nil || got != public.Addr() {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestMemberReturnsToItsVPNAfterAStartWithoutIt(t *testing.T) {
	dir := t.TempDir()
	up := Facts{own: has(public, private), members: near(private)}
	down := Facts{own: has(public), members: far(public)}
	for i, facts := range []Facts{up, down, down, up, up} {
		if got := runMember(t, dir, facts, true); got != facts.members[0].from.Addr() {
			t.Errorf("start %d: got %v", i, got)
		}
	}
}
