package info

import (
	"fmt"

	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// withListeners adds the numbers of Pub/Sub and tracking to the sections in which Redis has them.
func withListeners(sections []describe.Section, s pubsub.Stats) []describe.Section {
	for i := range sections {
		add := func(name string, value any) {
			sections[i].Lines = append(sections[i].Lines, describe.Param{Name: name, Value: fmt.Sprint(value)})
		}
		switch sections[i].Title {
		case "Clients":
			add("tracking_clients", s.Trackers)
			add("pubsub_clients", s.Subscribers)
		case "Stats":
			add("pubsub_channels", s.Channels)
			add("pubsub_patterns", s.Patterns)
			add("pubsubshard_channels", s.ShardChannels)
			add("pubsub_messages", s.Messages)
			add("pubsub_disconnects", s.Slow+s.Gap+s.CutOff)
			add("tracking_total_keys", s.TrackedKeys)
			add("tracking_total_items", s.TrackedItems)
			add("tracking_total_prefixes", s.Prefixes)
		}
	}
	return sections
}
