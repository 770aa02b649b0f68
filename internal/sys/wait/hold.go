package wait

import "math"

// Hold says what a command waits for after the leader has taken it back. With the zero value, the
// command may come again at once.
type Hold struct {
	For  Obstacle
	Long uint64 // the id of the long command, if For is LongCommand
}

// Obstacle is the reason for a Hold.
type Obstacle uint8

// The obstacles.
const (
	Nothing      Obstacle = iota
	LongCommand           // a long command uses one of the keys
	FeatureLevel          // the level is about to rise
	Room                  // garbage is about to leave the index
)

// Messages between nodes and the released Go names have one number for a Hold. These two numbers
// are beyond the id of any long command.
const (
	encodedLevel = math.MaxUint64 - 1
	encodedRoom  = math.MaxUint64
)

// Encode returns the number that stands for the hold.
func (h Hold) Encode() uint64 {
	switch h.For {
	case FeatureLevel:
		return encodedLevel
	case Room:
		return encodedRoom
	default:
		return h.Long
	}
}

// DecodeHold is the inverse of Encode.
func DecodeHold(n uint64) Hold {
	switch n {
	case 0:
		return Hold{}
	case encodedLevel:
		return Hold{For: FeatureLevel}
	case encodedRoom:
		return Hold{For: Room}
	}
	return Hold{For: LongCommand, Long: n}
}
