package flagset

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// AddressesKind is the type of the flags that take several addresses to listen on. Unlike with
// ListKind, a repeated flag replaces the list: a script that overrides an address must not leave
// the earlier one open.
const AddressesKind = "addresses"

const maxListenAddrs = 16

// Addresses is a list of addresses to listen on, in the form that network.Split reads. one makes
// the value for each of them, as HostPort does, and also decides whether the list may be empty.
func Addresses(list *string, one func(*string) pflag.Value) pflag.Value {
	addr := *list
	each := one(&addr)
	return value[string]{list, AddressesKind, func(text string) (string, error) {
		addrs := splitAddresses(text)
		if len(addrs) == 0 {
			return "", each.Set(text)
		}
		if len(addrs) > maxListenAddrs {
			return "", fmt.Errorf("must have at most %d addresses", maxListenAddrs)
		}
		for i := range addrs {
			if err := each.Set(addrs[i]); err != nil {
				return "", err
			}
			addrs[i] = addr
		}
		return strings.Join(addrs, ","), checkOverlap(addrs)
	}, asItIs}
}

// splitAddresses also takes spaces between addresses, as Redis's bind does.
func splitAddresses(text string) (addrs []string) {
	for _, part := range network.Split(input.Trim(text)) {
		if strings.Contains(part, "/") {
			addrs = append(addrs, part)
		} else {
			addrs = append(addrs, strings.Fields(part)...)
		}
	}
	return addrs
}

// checkOverlap refuses addresses that cannot be open together.
func checkOverlap(addrs []string) error {
	for i, addr := range addrs {
		others := slices.Concat(addrs[:i], addrs[i+1:])
		if network.IsUnix(addr) {
			if slices.ContainsFunc(others, network.IsUnix) {
				return errors.New("must have at most one Unix socket")
			}
			continue
		}
		host, port, _ := net.SplitHostPort(addr) // its value has checked it
		if strings.HasPrefix(host, "-") {
			return errors.New("an address cannot be optional, as it is with a minus in Redis: leave out the minus, or the address")
		}
		everywhere := host == "" || net.ParseIP(host).IsUnspecified()
		sharesPort := port != "0" && slices.ContainsFunc(others, func(other string) bool { return portOf(other) == port })
		if everywhere && sharesPort {
			return fmt.Errorf("%s means all addresses, in IPv4 and IPv6: leave out the others with port %s", addr, port)
		}
	}
	return nil
}
