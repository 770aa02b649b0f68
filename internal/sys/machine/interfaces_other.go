//go:build !linux

package machine

import "net/netip"

// On these systems, only the name of an interface tells where it leads.

func isolatedBridges() map[int]bool { return nil }
func defaultRoutes() map[int]bool   { return nil }

func passingAddresses() (temporary, deprecated map[netip.Addr]bool) { return nil, nil }
