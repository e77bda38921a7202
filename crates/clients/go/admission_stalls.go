package lockstead

import (
	"container/list"
	"runtime"
	"sync"
	"time"
)

// stallTick is how often a stallMeter checks that the program runs. A check may be late by as much without counting.
const stallTick = 100 * time.Millisecond

// stallMeter adds up the time in which the program was blocked: it was stopped, or its own work took all its CPUs. That
// shows as a timer that is late. The methods need the mutex that is given to run.
type stallMeter struct {
	before time.Duration // up to the last check
	dueAt  time.Duration // of the next check; 0 while the meter rests

	isInOutage   bool          // There was trouble since the last answer.
	beforeOutage time.Duration // the sum at the first such trouble
	longestStall time.Duration // since then
}

// blocked returns the sum so far.
func (m *stallMeter) blocked() time.Duration { return m.before + m.stall() }

// stall returns for how long the program has been blocked since the last check.
func (m *stallMeter) stall() time.Duration {
	if m.dueAt != 0 {
		if late := now() - m.dueAt; late > stallTick {
			return late
		}
	}
	return 0
}

// excusedSince returns the blocked time that a caller gets back, if it was queued at the sum before. An outage would fail
// the caller anyway, so it excuses only its longest stall. A node may have answered during that one.
func (m *stallMeter) excusedSince(before time.Duration) time.Duration {
	excused := m.blocked()
	if m.isInOutage {
		excused = min(excused, m.beforeOutage+max(m.longestStall, m.stall()))
	}
	return max(excused-before, 0)
}

// noteTrouble begins an outage, which lasts until the next answer.
func (m *stallMeter) noteTrouble() {
	if !m.isInOutage {
		m.isInOutage = true
		m.beforeOutage = m.blocked()
		m.longestStall = 0
	}
}

func (m *stallMeter) noteAnswer() { m.isInOutage = false }

// run measures for as long as the queue has callers.
func (m *stallMeter) run(mu *sync.Mutex, queue *list.List) {
	if m.dueAt != 0 || queue.Len() == 0 {
		return
	}
	m.dueAt = now() + stallTick
	time.AfterFunc(stallTick, func() {
		runtime.Gosched() // The goroutine of a timer starts ahead of those that are ready to run.
		mu.Lock()
		defer mu.Unlock()
		m.longestStall = max(m.longestStall, m.stall())
		m.before = m.blocked()
		m.dueAt = 0
		m.run(mu, queue)
	})
}
