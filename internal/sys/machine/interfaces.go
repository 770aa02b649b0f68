package machine

import (
	"net"
	"net/netip"
	"regexp"
)

// Address is an IP address of this machine, with the length of its subnet.
type Address struct {
	netip.Prefix
	Interface string
	// Internal reports that the interface is down, or leads only to this machine, its containers
	// and its virtual machines.
	Internal bool
	// Loopback reports that the interface is the one for loopback. The machines behind a balancer
	// with direct server return all have that balancer's address there.
	Loopback bool
	// Temporary reports an address of IPv6's privacy extensions (RFC 8981), which ends within days.
	// Only Linux tells.
	Temporary bool
	// Deprecated reports an address of IPv6 at which no new connection begins. It is about to end,
	// or floats between machines. Only Linux tells.
	Deprecated bool
}

// guestInterface matches the names that Docker, Podman, libvirt, LXC, Kubernetes and the hypervisors
// of macOS and Windows give to the networks of their guests.
var guestInterface = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}$|podman|virbr|lx[cd]br|incusbr|cni|flannel|cilium_|kube-|nodelocaldns|` +
	`vxlan\.calico|vboxnet|vmnet|bridge1\d\d$|vEthernet \((Default Switch|WSL|nat))`)

// Addresses returns the addresses of this machine, except those for loopback and for one link.
func Addresses() (all []Address, _ error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	isolated, gateways := isolatedBridges(), defaultRoutes()
	temporary, deprecated := passingAddresses()
	for _, in := range interfaces {
		addrs, err := in.Addrs()
		if err != nil {
			return nil, err
		}
		leadsNowhere := isolated[in.Index] || guestInterface.MatchString(in.Name) || in.Flags&net.FlagUp == 0
		loopback := in.Flags&net.FlagLoopback != 0
		internal := loopback || (leadsNowhere && !gateways[in.Index])
		for _, addr := range addrs {
			if prefix, err := netip.ParsePrefix(addr.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
				all = append(all, Address{prefix, in.Name, internal, loopback, temporary[prefix.Addr()], deprecated[prefix.Addr()]})
			}
		}
	}
	return all, nil
}
