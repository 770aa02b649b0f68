package joblib

import (
	"fmt"
	"strings"
)

const (
	// RedisPy is the client library below Celery and RQ.
	RedisPy = "redis-py"
	// maxVersionBytes is more than any release needs, such as 6.0.0b2+build.1.
	maxVersionBytes = 32
)

// IsHangingRedisPy takes what a client has reported in CLIENT SETINFO. redis-py 5.3 to 6.3 waits
// for its own lock if it connects again while it subscribes. A library that uses redis-py may
// append its own name in parentheses.
func IsHangingRedisPy(name, version string) bool {
	name, _, _ = strings.Cut(name, "(")
	if name != RedisPy || len(version) > maxVersionBytes {
		return false
	}
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major == 5 && minor >= 3 || major == 6 && minor <= 3
}
