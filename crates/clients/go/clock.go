package lockstead

import (
	"sync"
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
