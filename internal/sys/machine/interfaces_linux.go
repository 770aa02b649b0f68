package machine

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"syscall"
)

// isolatedBridges returns the indexes of the bridges that have no ports but those of containers and
// virtual machines.
func isolatedBridges() map[int]bool {
	bridges, uplinked := map[int]bool{}, map[int]bool{}
	for _, link := range kernelTable(syscall.RTM_GETLINK, syscall.RTM_NEWLINK) {
		switch kindOf(link.attributes[syscall.IFLA_LINKINFO]) {
		case "bridge":
			bridges[number(link.header[4:])] = true // ifi_index
		case "veth", "tun", "dummy":
		default:
			uplinked[number(link.attributes[syscall.IFLA_MASTER])] = true
		}
	}
	for index := range uplinked {
		delete(bridges, index)
	}
	return bridges
}

// kindOf returns the first attribute in IFLA_LINKINFO. A physical device has no kind.
func kindOf(info []byte) string {
	const infoKind = 1
	if len(info) < syscall.SizeofRtAttr || binary.NativeEndian.Uint16(info[2:]) != infoKind {
		return ""
	}
	kind, _, _ := bytes.Cut(info[syscall.SizeofRtAttr:], []byte{0})
	return string(kind)
}

// defaultRoutes returns the indexes of the interfaces that have a default route.
func defaultRoutes() map[int]bool {
	indexes := map[int]bool{}
	for _, route := range kernelTable(syscall.RTM_GETROUTE, syscall.RTM_NEWROUTE) {
		if prefixBits, table := route.header[1], route.header[4]; prefixBits == 0 && table == syscall.RT_TABLE_MAIN {
			indexes[number(route.attributes[syscall.RTA_OIF])] = true
		}
	}
	return indexes
}

// passingAddresses returns the addresses of IPv6 that the kernel replaces after a while, and those
// that it no longer chooses as a source.
func passingAddresses() (temporary, deprecated map[netip.Addr]bool) {
	temporary, deprecated = map[netip.Addr]bool{}, map[netip.Addr]bool{}
	for _, row := range kernelTable(syscall.RTM_GETADDR, syscall.RTM_NEWADDR) {
		// In IPv4, the bit of a temporary address marks a secondary one.
		if family, flags := row.header[0], row.header[2]; family == syscall.AF_INET6 {
			addr, _ := netip.AddrFromSlice(row.attributes[syscall.IFA_ADDRESS])
			temporary[addr], deprecated[addr] = flags&syscall.IFA_F_TEMPORARY != 0, flags&syscall.IFA_F_DEPRECATED != 0
		}
	}
	return temporary, deprecated
}

// kernelRow is a message of rtnetlink(7).
type kernelRow struct {
	header     []byte
	attributes map[uint16][]byte
}

// kernelTable returns nothing after an error, and the names of the interfaces then decide alone. It
// asks netlink, because /sys may show another network namespace.
func kernelTable(request int, reply uint16) (rows []kernelRow) {
	dump, _ := syscall.NetlinkRIB(request, syscall.AF_UNSPEC)
	messages, _ := syscall.ParseNetlinkMessage(dump)
	for _, message := range messages {
		if message.Header.Type != reply {
			continue
		}
		row := kernelRow{message.Data, map[uint16][]byte{}}
		attributes, _ := syscall.ParseNetlinkRouteAttr(&message)
		for _, a := range attributes {
			row.attributes[a.Attr.Type] = a.Value
		}
		rows = append(rows, row)
	}
	return rows
}

// number returns 0, which is no index, for a missing attribute.
func number(value []byte) int {
	if len(value) < 4 {
		return 0
	}
	return int(binary.NativeEndian.Uint32(value))
}
