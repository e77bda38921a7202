package lockstead

import "time"

const (
	paceWindow = 500 * time.Millisecond
	// steadyGrowthMax is by how much the limit may grow in a window. Beyond that it has not found the cluster's pace yet.
	steadyGrowthMax = 1.25
)

// pace is how fast the cluster answers while callers are queued. The zero value knows nothing.
//
// Only an answer ends a window, so a pause or an outage spoils one window at most. The better of two counts.
type pace struct {
	perSecond [2]float64 // in the last two windows
	isKnown   bool       // Two windows have ended, and the limit has stopped growing.

	since   time.Duration // the start of this window
	answers int
	limit   float64 // at that start
}

// noteAnswer counts an answer at this moment, under this limit.
func (p *pace) noteAnswer(at time.Duration, limit float64) {
	if length := at - p.since; p.answers == 0 || length >= paceWindow {
		p.perSecond = [2]float64{float64(p.answers) / length.Seconds(), p.perSecond[0]}
		p.isKnown = p.isKnown || p.perSecond[1] > 0 && limit <= steadyGrowthMax*p.limit
		p.since, p.answers, p.limit = at, 0, limit
	}
	p.answers++
}

// isHopeless says whether a caller behind so many others would get no place within its time.
func (p *pace) isHopeless(ahead int, within time.Duration) bool {
	return p.isKnown && float64(ahead) > max(p.perSecond[0], p.perSecond[1])*within.Seconds()
}
