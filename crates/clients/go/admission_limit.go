package lockstead

import "time"

const (
	limitMin   = 16
	limitFirst = 64
	limitMax   = 2048
	// limitStep is what one quick answer adds to the limit, which so grows by a quarter in each round trip.
	limitStep = 0.25
	// slowFrom is how long an answer may always take. That leaves room for a route that gets longer, and is well below the
	// second after which a request is sent again.
	slowFrom = 400 * time.Millisecond
	// An answer may also exceed the quickest one by delayMin or by half, plus some commits. These don't add to
	// slowFrom: nodes that lack CPU commit slowly too, and would get far too much work.
	delayMin = 100 * time.Millisecond
	// commitsPerAnswer is how many commits those are. On a slow disk an acquire waits for a free request, for the commit
	// before its own, and for that, however few are under way.
	commitsPerAnswer = 3
	// commitMax is the longest commit that is allowed for. A repeated grant looks like a longer one.
	commitMax = 400 * time.Millisecond
)

// admissionLimit is how many acquires a client may have under way. Like TCP's congestion window, it grows while answers are
// quick, and is halved when they are slow.
type admissionLimit struct {
	size     float64
	quickest time.Duration // of all answers; 0 before the first
	halvedAt time.Duration
	commit   time.Duration // of the last grant
}

// noteGrant takes in how long a commit takes: that much of the TTL is gone when the node responds.
func (l *admissionLimit) noteGrant(granted lease) {
	l.commit = min(max(time.Duration(*granted.TTL-*granted.ExpiresIn)*time.Millisecond, 0), commitMax)
}

// noteAnswer adapts the limit to an acquire that began at began, and was answered at the moment at. The limit grows beyond
// its first size only while it keeps callers back, since only then do the answers show that the cluster can take so much.
func (l *admissionLimit) noteAnswer(began, at time.Duration, keepsBack bool) {
	took := at - began
	if l.quickest == 0 || took < l.quickest {
		l.quickest = took
	}
	if l.isSlow(took) {
		l.halveIfSlow(began, at)
	} else if keepsBack || l.size < limitFirst {
		l.size = min(l.size+limitStep, limitMax)
	}
}

// halveIfSlow halves the limit only once for all acquires that were under way together.
//
// The time in which the program was blocked counts here. A Go program is mostly blocked by a lack of CPU, and gets more
// done with a lower limit then. That turns nobody away, since this time doesn't count against a queued caller.
func (l *admissionLimit) halveIfSlow(began, at time.Duration) {
	if l.isSlow(at-began) && began >= l.halvedAt {
		l.size = max(l.size/2, limitMin)
		l.halvedAt = at
	}
}

func (l *admissionLimit) isSlow(took time.Duration) bool {
	return took > max(slowFrom, l.quickest+max(delayMin, l.quickest/2)+commitsPerAnswer*l.commit)
}
