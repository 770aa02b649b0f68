package note

import (
	"errors"
	"strings"
)

// Setting is the value of notify-keyspace-events: which classes of events there are, and on which
// channels. It is stored as text.
type Setting uint16

// The parts of a Setting.
const (
	OnKeyspace Setting = 1 << iota // __keyspace@0__:key gets the event
	OnKeyevent                     // __keyevent@0__:event gets the key
	Generic
	String
	List
	Set
	Hash
	Zset
	Expired
	Evicted // no key is ever evicted
	Stream
	Module // there are no modules
	New

	all = Generic | String | List | Set | Hash | Zset | Expired | Evicted | Stream | Module
)

// letters has the letter of each part, in the order of the bits.
const letters = "KEg$lshzxetdn"

// ParseSetting reads a setting in the letters of Redis.
func ParseSetting(text string) (s Setting, err error) {
	for i := range len(text) {
		switch bit := strings.IndexByte(letters, text[i]); {
		case bit >= 0:
			s |= 1 << bit
		case text[i] == 'A':
			s |= all
		case text[i] == 'm':
			return 0, errors.New("there are no events for key misses (m), because reads are not in the log")
		default:
			return 0, errors.New("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.") //nolint:staticcheck,revive // Redis's text
		}
	}
	return s, nil
}

// String returns the letters in the order of CONFIG GET.
func (s Setting) String() string {
	var text []byte
	if s&all == all {
		text, s = append(text, 'A'), s&^all
	}
	for _, letter := range []byte("g$lshzxetdnKE") {
		if s&(1<<strings.IndexByte(letters, letter)) != 0 {
			text = append(text, letter)
		}
	}
	return string(text)
}

// Wants reports whether one of the classes is switched on, and has a channel.
func (s Setting) Wants(classes Setting) bool {
	return s&classes != 0 && s&(OnKeyspace|OnKeyevent) != 0
}
