package command

// PUBLISH is a write without changes: it adds a note to its log entry. Each node passes the notes
// of the entries that it applies to its own subscribers (package internal/dispatch/pubsub).

import (
	"strings"

	"github.com/raftcask/raftcask/internal/data/note"
)

const (
	publishing = "pubsub loading stale fast"
	asking     = "pubsub loading stale"
)

var pubsubRows = []*Spec{
	row("publish", 3, Write, publishing, noKeys, "pubsub", "2.0.0", "channel message", "Send a message to the subscribers of a channel, on all nodes.", publishAs(note.Message), differs("The message goes through the log, like a write.")),
	row("spublish", 3, Write, publishing, noKeys, "pubsub", "7.0.0", "shardchannel message", "Send a message to the subscribers of a shard channel, on all nodes.", publishAs(note.ShardMessage), routedUpTo(1), differs("The message goes through the log, like a write.")),
	row("subscribe", -2, Connection, subscribing, noKeys, "pubsub", "2.0.0", "channel [channel ...]", "Listen to channels.", nil, WhileSubscribed, differs("On +switch-master the node announces a new leader.")),
	row("unsubscribe", -1, Connection, subscribing, noKeys, "pubsub", "2.0.0", "[channel [channel ...]]", "Stop listening to channels.", nil, WhileSubscribed),
	row("psubscribe", -2, Connection, subscribing, noKeys, "pubsub", "2.0.0", "pattern [pattern ...]", "Listen to the channels that match a pattern.", nil, WhileSubscribed),
	row("punsubscribe", -1, Connection, subscribing, noKeys, "pubsub", "2.0.0", "[pattern [pattern ...]]", "Stop listening to patterns.", nil, WhileSubscribed),
	row("ssubscribe", -2, Connection, subscribing, noKeys, "pubsub", "7.0.0", "shardchannel [shardchannel ...]", "Listen to shard channels.", nil, WhileSubscribed, routedUpTo(-1)),
	row("sunsubscribe", -1, Connection, subscribing, noKeys, "pubsub", "7.0.0", "[shardchannel [shardchannel ...]]", "Stop listening to shard channels.", nil, WhileSubscribed, routedUpTo(-1)),
	explained(container(row("pubsub", -2, Connection, "", noKeys, "pubsub", "2.8.0", "subcommand [argument ...]", "Describe the subscriptions of all nodes.", nil),
		row("pubsub|channels", -2, Connection, asking, noKeys, "pubsub", "2.8.0", "[pattern]", "List the channels that have subscribers.", nil),
		row("pubsub|numpat", 2, Connection, asking, noKeys, "pubsub", "2.8.0", "", "Count the patterns that have subscribers.", nil),
		row("pubsub|numsub", -2, Connection, asking, noKeys, "pubsub", "2.8.0", "[channel [channel ...]]", "Count the subscribers of channels, without those of patterns.", nil),
		row("pubsub|shardchannels", -2, Connection, asking, noKeys, "pubsub", "7.0.0", "[pattern]", "List the shard channels that have subscribers.", nil),
		row("pubsub|shardnumsub", -2, Connection, asking, noKeys, "pubsub", "7.0.0", "[shardchannel [shardchannel ...]]", "Count the subscribers of shard channels.", nil))),
}

// routedUpTo says that the arguments from 1 to this position are shard channels. COMMAND shows them
// as keys, because cluster clients choose the node by them. KeysOf does not yield them.
type routedUpTo int

func (last routedUpTo) apply(s *Spec) {
	s.keys, s.FirstKey, s.LastKey, s.Step = []keyRange{}, 1, int(last), 1
}

// MaxChannelBytes limits the name of a channel. It has room for the keyspace channel of any key.
const MaxChannelBytes = 65 << 10

// Channels returns the arguments that name channels which the command uses, and whether they are
// patterns. Leaving a channel does not count as using it.
func (s *Spec) Channels(args [][]byte) (channels [][]byte, patterns bool) {
	switch {
	case s.Group != "pubsub":
	case s.Class == Write:
		return args[1:2], false
	case strings.HasSuffix(s.Name, "subscribe") && !strings.HasSuffix(s.Name, "unsubscribe"):
		return args[1:], s.Name == "psubscribe"
	}
	return nil, false
}

// publishAs returns the Run function of PUBLISH or SPUBLISH. Its reply is 0. The node of the client
// replaces it by the number of subscribers.
func publishAs(kind note.Kind) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		channel, message := args[1], args[2]
		switch {
		case len(channel) > MaxChannelBytes:
			return *refuse("the channel's name of %d bytes is too long, the limit is %d", len(channel), MaxChannelBytes)
		case note.OfSentinel(channel):
			return *refuse("%s is a channel of Redis Sentinel, on which only the nodes publish", channel)
		}
		for b := tx.Bounds(); b != nil; b = b.outer() {
			must(b.write(len(channel) + len(message)))
		}
		tx.Note(note.Note{Kind: kind, Name: channel, Body: message})
		return Int(0)
	}
}
