package lockstead

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// sleepMin is the shortest sleep that counts. Two clocks are never read at quite the same moment.
const sleepMin = 10 * time.Millisecond

// sleepClock adds the time that a machine has slept to a monotonic clock that stands still meanwhile. Only the wall clock
// shows that time. So a step forward counts too, which can lose a lock early, but never late.
type sleepClock struct {
	mu    sync.Mutex
	lead  time.Duration // of the wall clock, at the last reading
	slept time.Duration
}

// read takes a function that says how far both clocks have gone since one moment.
func (c *sleepClock) read(both func() (monotonic, wall time.Duration)) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	monotonic, wall := both()
	lead := wall - monotonic
	if lead-c.lead >= sleepMin {
		c.slept += lead - c.lead
	}
	c.lead = lead
	return monotonic + c.slept
}

// readingAgeMax is by how much a cachedClock may be behind. The margin of a deadline is at least a hundred times as long.
const readingAgeMax = 100 * time.Microsecond

// cachedClock saves most readings of a clock that takes a system call. They would be a quarter of a busy client's CPU time.
type cachedClock struct {
	last atomic.Pointer[reading]
}

type reading struct {
	before time.Time
	value  time.Duration
}

// read takes the present time, which is cheap to read. Its monotonic clock misses a suspend, and its wall clock can be set
// back, so both have to show that the last reading is fresh.
func (c *cachedClock) read(at time.Time, exact func() time.Duration) time.Duration {
	if last := c.last.Load(); last != nil {
		monotonic, wall := at.Sub(last.before), time.Duration(at.UnixNano()-last.before.UnixNano())
		if max(monotonic.Abs(), wall.Abs()) < readingAgeMax {
			return last.value
		}
	}
	value := exact()
	c.last.Store(&reading{at, value})
	return value
}

// sleep returns an error if the context ends before the time is over.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// await waits for work that goes on without the caller if it takes longer.
func await(done <-chan struct{}, within time.Duration) {
	select {
	case <-done:
	case <-time.After(within):
	}
}

// isWithin says whether a moment is less than length ago.
func isWithin(moment, length time.Duration) bool { return moment != 0 && now()-moment < length }
