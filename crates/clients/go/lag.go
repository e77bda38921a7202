package lockstead

import (
	"container/list"
	"runtime"
	"sync"
	"time"
)

// lagTick is how often a lagMeter checks that the program runs. A check may be late by as much without counting.
const lagTick = 100 * time.Millisecond

// lagMeter adds up the time in which the program was blocked: it was stopped, or its own work took all its CPUs. That
// shows as a timer that is late. The methods need the mutex that is given to run.
type lagMeter struct {
	before time.Duration // up to the last check
	dueAt  time.Duration // of the next check; 0 while the meter rests
}

// blocked returns the sum so far.
func (m *lagMeter) blocked() time.Duration {
	if m.dueAt != 0 {
		if late := now() - m.dueAt; late > lagTick {
			return m.before + late
		}
	}
	return m.before
}

// run measures for as long as the queue has callers.
func (m *lagMeter) run(mu *sync.Mutex, queue *list.List) {
	if m.dueAt != 0 || queue.Len() == 0 {
		return
	}
	m.dueAt = now() + lagTick
	time.AfterFunc(lagTick, func() {
		runtime.Gosched() // The goroutine of a timer starts ahead of those that are ready to run.
		mu.Lock()
		defer mu.Unlock()
		m.before = m.blocked()
		m.dueAt = 0
		m.run(mu, queue)
	})
}
