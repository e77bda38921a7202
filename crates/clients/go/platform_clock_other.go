//go:build !linux

package lockstead

import "time"

var (
	start = time.Now()
	clock sleepClock
)

// now reads a clock that never goes back and, unlike the one of package time, goes on while the machine sleeps.
func now() time.Duration {
	return clock.read(func() (monotonic, wall time.Duration) {
		at := time.Now()
		return at.Sub(start), at.Round(0).Sub(start) // Round(0) drops the monotonic reading.
	})
}
