package lockstead

import (
	"testing"
	"time"
)

func TestClockFollowsTheFasterOfBoottimeAndRaw(t *testing.T) {
	var clock fasterClock
	for _, step := range []struct {
		what                       string
		boot, monotonic, raw, want time.Duration
	}{
		{"at first", 100, 60, 50, 100},
		{"NTP slows the clock", 111, 71, 62, 112},
		{"the machine was suspended", 171, 71, 62, 172},
		{"NTP slows the clock after the suspend", 182, 82, 74, 184},
		{"NTP speeds up the clock", 195, 95, 86, 197},
		{"both a suspend and a slowed clock", 266, 106, 98, 269},
	} {
		readings := map[uintptr]time.Duration{
			clockBoottime: step.boot, clockMonotonic: step.monotonic, clockMonotonicRaw: step.raw,
		}
		if got := clock.read(func(id uintptr) time.Duration { return readings[id] }); got != step.want {
			t.Errorf("%s: %v instead of %v", step.what, got, step.want)
		}
	}
}

func TestClockCountsAPauseBetweenTwoReadingsOnce(t *testing.T) {
	for readingsBefore := 1; readingsBefore <= 4; readingsBefore++ {
		var clock fasterClock
		readings := 0
		gettime := func(uintptr) time.Duration {
			if readings++; readings <= readingsBefore {
				return 0
			}
			return time.Second
		}
		clock.read(gettime)
		if got := clock.read(gettime); got != time.Second {
			t.Errorf("a pause of 1s after reading %d counts as %v", readingsBefore, got)
		}
	}
}
