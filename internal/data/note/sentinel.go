package note

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/glob"
)

// sentinelChannels are those of Redis Sentinel.
var sentinelChannels = strings.Fields(`
	+switch-master +sdown -sdown +odown -odown +tilt -tilt +reset-master +monitor -monitor +set +reboot
	+sentinel -dup-sentinel +sentinel-address-switch +sentinel-address-update +sentinel-invalid-addr
	+slave +slave-reconf-sent +slave-reconf-inprog +slave-reconf-done -slave-reconf-sent-timeout
	+replica-reconf-done +convert-to-slave +fix-slave-config +role-change -role-change
	+new-epoch +try-failover +vote-for-leader +elected-leader +selected-slave +promoted-slave
	+failover-detected +failover-state-select-slave +failover-state-send-slaveof-noone
	+failover-state-wait-promotion +failover-state-reconf-slaves +failover-end +failover-end-for-timeout
	+config-update-from -failover-abort-not-elected -failover-abort-no-good-slave -failover-abort-slave-timeout`)

// OfSentinel reports whether Redis Sentinel has a channel of this name. No note goes to such a
// channel: each node announces a new leader there by itself, even while it has no majority.
func OfSentinel(channel []byte) bool {
	return len(channel) > 0 && (channel[0] == '+' || channel[0] == '-') && slices.Contains(sentinelChannels, string(channel))
}

// ForSentinel reports whether a subscription could be meant for Sentinel, whose channels begin with
// + or -. Such a subscription needs no right to a channel.
func ForSentinel(name []byte, isPattern bool) bool {
	const maxBytes = 64
	switch {
	case len(name) == 0 || len(name) > maxBytes:
		return false
	case name[0] == '+' || name[0] == '-':
		return true
	}
	return isPattern && glob.Match(name, []byte("+switch-master"))
}
