package ownhost

// This file keeps a node from advertising an address that will end, or that other machines have
// too.

import (
	"net/netip"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/machine"
)

// lasting returns the facts without temporary addresses of IPv6, as far as their subnets have
// others. It also drops the routes that only lead to an address on the loopback interface: --join
// may name a balancer, and each machine behind that balancer has its address there.
func (f Facts) lasting() Facts {
	mend := func(routes []route) (mended []route) {
		for _, r := range routes {
			mended = append(mended, route{f.standIn(r.from), r.to})
		}
		return mended
	}
	next := f
	next.seeds = slices.DeleteFunc(mend(f.seeds), func(r route) bool { return r.from.Loopback && r.from.Addr() == r.to })
	next.members = mend(f.members)
	next.own = slices.DeleteFunc(slices.Clone(f.own), func(a machine.Address) bool { return f.standIn(a) != a })
	if last, present := f.find(f.last.Host); present {
		next.last.Host = f.standIn(last).Addr()
	}
	return next
}

// standIn returns the address to advertise instead of a temporary one, and otherwise a itself.
func (f Facts) standIn(a machine.Address) machine.Address {
	for _, other := range f.own {
		if a.Temporary && !other.Temporary && other.Interface == a.Interface && a.Contains(other.Addr()) {
			return other
		}
	}
	return a
}

// named returns this machine's addresses of IPv6 that --join names, if that leads over IPv6. They
// beat the source of a route: Linux prefers the address that was added last, which may be a
// floating one, as of keepalived or kube-vip. In IPv4 it prefers the first.
//
// --join may name the floating address too, so the source of a route to another node comes last.
func (f Facts) named() []machine.Address {
	if len(f.seeds) == 0 || !f.seeds[0].to.Is6() {
		return nil
	}
	var plain, preferred []machine.Address
	for _, seed := range f.seeds {
		own, present := f.find(seed.to)
		isSource := func(r route) bool { return r.from == own && r.to != seed.to }
		switch {
		case !present || !seed.to.Is6() || own.Internal || own.Deprecated:
		case slices.ContainsFunc(f.seeds, isSource):
			preferred = append(preferred, own)
		default:
			plain = append(plain, own)
		}
	}
	return append(plain, preferred...)
}

// mayBeShared reports whether host is on the loopback interface, although this machine reaches the
// other nodes from another address.
func (f Facts) mayBeShared(host netip.Addr) bool {
	addr, _ := f.find(host)
	toOthers := slices.DeleteFunc(slices.Concat(f.seeds, f.members), func(r route) bool { return r.from.Addr() == r.to })
	fromHost := slices.ContainsFunc(toOthers, func(r route) bool { return r.from.Addr() == host })
	return addr.Loopback && len(toOthers) > 0 && !fromHost
}

// IsTemporary reports whether host is a temporary IPv6 address of this machine.
func IsTemporary(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil || !ip.Is6() || !ip.IsGlobalUnicast() {
		return false
	}
	own, _ := machine.Addresses() // after an error, nothing is known
	return slices.ContainsFunc(own, func(a machine.Address) bool { return a.Addr() == ip && a.Temporary })
}
