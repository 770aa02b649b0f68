//go:build !linux && !darwin && !windows

package machine

// SpaceOf returns zeros, which mean that the space is unknown.
func SpaceOf(string) Space { return Space{} }
