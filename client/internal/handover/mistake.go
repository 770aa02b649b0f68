package handover

import "errors"

// MistakeError marks a failure that comes from the client's settings, and not from an outage: its
// TLS does not suit the node, or its address is no Redis port. To wait would not help.
type MistakeError struct{ Cause error }

func (e *MistakeError) Error() string { return e.Cause.Error() }
func (e *MistakeError) Unwrap() error { return e.Cause }

// IsMistake reports whether err is or wraps a *MistakeError.
func IsMistake(err error) bool {
	_, ok := errors.AsType[*MistakeError](err)
	return ok
}
