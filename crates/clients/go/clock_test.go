package lockstead

import (
	"testing"
	"time"
)

func TestClockCountsSleepAndNeverGoesBack(t *testing.T) {
	var clock sleepClock
	for _, step := range []struct {
		what                  string
		monotonic, wall, want time.Duration
	}{
		{"both run", time.Second, time.Second, time.Second},
		{"the readings are a little apart", 2 * time.Second, 2*time.Second + time.Millisecond, 2 * time.Second},
		{"the machine has slept", 3 * time.Second, 63*time.Second + time.Millisecond, 63 * time.Second},
		{"the wall clock was set back", 4 * time.Second, -time.Hour, 64 * time.Second},
		{"it has slept again", 4 * time.Second, 10*time.Second - time.Hour, 74 * time.Second},
	} {
		if got := clock.read(func() (_, _ time.Duration) { return step.monotonic, step.wall }); got != step.want {
			t.Errorf("%s: %v instead of %v", step.what, got, step.want)
		}
	}
}
