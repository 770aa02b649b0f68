package acl

import (
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/note"
)

// AllChannels reports whether the user may use every channel.
func (u *User) AllChannels() bool { return u.hasChannel["*"] }

// MayUseChannel reports whether the user may publish on a channel and listen to it. As in Redis, a
// subscriber's pattern must be one of the user's patterns, letter for letter. Everybody may listen
// to the channels of Sentinel, because clients need them to find the leader.
func (u *User) MayUseChannel(channel []byte, isPattern bool) bool {
	switch {
	case u.AllChannels(), note.OfSentinel(channel):
		return true
	case isPattern:
		return u.hasChannel[string(channel)]
	}
	return slices.ContainsFunc(u.channels, func(p pattern) bool { return p.matches(channel, false) })
}

// DeniesChannel returns the first channel of a command that the user may not use, or nil. Every
// user may make a subscription that could be meant for Sentinel, such as to the pattern *. Unless
// MayUseChannel is true for it, the front end must pass it only Sentinel's messages.
func (u *User) DeniesChannel(spec *command.Spec, args [][]byte) []byte {
	if u.AllChannels() {
		return nil
	}
	if inner, ok := spec.Inner(args); ok {
		return u.DeniesChannel(inner.Spec, inner.Args)
	}
	channels, patterns := spec.Channels(args)
	open := patterns || spec.Name == "subscribe"
	for _, channel := range channels {
		if !u.MayUseChannel(channel, patterns) && (!open || !note.ForSentinel(channel, patterns)) {
			return notNil(channel)
		}
	}
	return nil
}

// Sees reports whether the user may learn the names of all keys that begin with a prefix.
func (u *User) Sees(prefix []byte) bool {
	return slices.ContainsFunc(u.keys, func(p pattern) bool { return p.read && p.matches(prefix, true) })
}

// channelPattern never fails, because earlier versions have stored patterns of any length. One that
// is too long matches only itself.
func channelPattern(text string) pattern {
	p, _ := newPattern(true, true, text)
	return p
}
