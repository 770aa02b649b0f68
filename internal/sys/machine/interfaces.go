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
	// Internal reports that the interface is down, or leads only to containers and virtual machines.
	Internal bool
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
	for _, in := range interfaces {
		addrs, err := in.Addrs()
		if err != nil {
			return nil, err
		}
		leadsNowhere := isolated[in.Index] || guestInterface.MatchString(in.Name) || in.Flags&net.FlagUp == 0
		for _, addr := range addrs {
			if prefix, err := netip.ParsePrefix(addr.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
				all = append(all, Address{prefix, in.Name, leadsNowhere && !gateways[in.Index]})
			}
		}
	}
	return all, nil
}
