package lockstead

import "time"

const (
	throughputWindow = 500 * time.Millisecond
	// steadyGrowthMax is by how much the limit may grow in a window. Beyond that it has not reached the cluster's capacity yet.
	steadyGrowthMax = 1.25
)

// throughput is how fast the cluster answers while callers are queued. The zero value knows nothing.
//
// Only an answer ends a window, so a pause or an outage spoils one window at most. The better of two counts.
type throughput struct {
	perSecond [2]float64 // in the last two windows
	isKnown   bool       // Two windows have ended, and the limit has stopped growing.

	since   time.Duration // the start of this window
	answers int
	limit   float64 // at that start
}

// noteAnswer counts an answer at this moment, under this limit.
func (t *throughput) noteAnswer(at time.Duration, limit float64) {
	if length := at - t.since; t.answers == 0 || length >= throughputWindow {
		t.perSecond = [2]float64{float64(t.answers) / length.Seconds(), t.perSecond[0]}
		t.isKnown = t.isKnown || t.perSecond[1] > 0 && limit <= steadyGrowthMax*t.limit
		t.since, t.answers, t.limit = at, 0, limit
	}
	t.answers++
}

// isHopeless says whether a caller behind so many others would get no place within its time.
func (t *throughput) isHopeless(ahead int, within time.Duration) bool {
	return t.isKnown && float64(ahead) > max(t.perSecond[0], t.perSecond[1])*within.Seconds()
}
