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

func TestCachedClockIsReadAgainOnceItMayBeBehind(t *testing.T) {
	var clock cachedClock
	began := time.Now()
	for _, step := range []struct {
		what        string
		at          time.Time
		exact, want time.Duration
	}{
		{"at first", began, 1, 1},
		{"a moment later", began.Add(readingAgeMax - 1), 2, 1},
		{"after too long", began.Add(readingAgeMax), 3, 3},
		{"the wall clock has jumped, as in a suspend", began.Round(0).Add(time.Hour), 4, 4},
		{"it was set back", began.Round(0), 5, 5},
	} {
		if got := clock.read(step.at, func() time.Duration { return step.exact }); got != step.want {
			t.Errorf("%s: %v instead of %v", step.what, got, step.want)
		}
	}
}
