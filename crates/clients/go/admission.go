package lockstead

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	limitMin   = 16
	limitFirst = 64
	limitMax   = 2048
	// limitStep is what one quick answer adds to the limit, which so grows by a quarter in each round trip.
	limitStep = 0.25
	// delayMin is how much longer than the quickest one an answer may always take without counting as slow.
	delayMin = 100 * time.Millisecond
	// forgetting is how many times slower than the clock the quickest time rises, so that a longer route becomes normal.
	forgetting = 50
	// forgottenMax is where that rise ends. Otherwise a lasting overload would become normal too.
	forgottenMax = 500 * time.Millisecond
	// commitsPerAnswer is how many commits an answer may take in addition. On a slow disk an acquire waits for a free
	// request, for the commit before its own, and for that, however few are under way.
	commitsPerAnswer = 3
	// commitMax is the longest commit that is allowed for. A repeated grant looks like a longer one.
	commitMax = 400 * time.Millisecond
	// quietAcquiresMax is how many acquires a client may have open without being busy.
	quietAcquiresMax = 8
	// hopelessStay is how long a caller is kept that would get no place in time, so that a loop of retries doesn't spin.
	hopelessStay = 10 * time.Millisecond
)

// limit is how many acquires a client may have under way. Like TCP's congestion window, it grows while answers are quick,
// and is halved when they are slow.
type limit struct {
	size       float64
	quickest   time.Duration // of the recent answers
	answeredAt time.Duration // of the last one; 0 before the first
	halvedAt   time.Duration
	commit     time.Duration // of the last grant
}

// noteGrant takes in how long a commit takes: that much of the TTL is gone when the node responds.
func (l *limit) noteGrant(granted lease) {
	l.commit = min(max(time.Duration(*granted.TTL-*granted.ExpiresIn)*time.Millisecond, 0), commitMax)
}

// noteAnswer adapts the limit to an acquire that began at began, and was answered at the moment at. The limit grows beyond
// its first size only while it keeps callers back, since only then do the answers show that the cluster can take so much.
func (l *limit) noteAnswer(began, at time.Duration, keepsBack bool) {
	if took := at - began; l.answeredAt == 0 || took <= l.quickest {
		l.quickest = took
	} else {
		l.quickest = max(l.quickest, min(took, l.quickest+(at-l.answeredAt)/forgetting, forgottenMax))
	}
	l.answeredAt = at
	if !l.halveIfSlow(began, at) && (keepsBack || l.size < limitFirst) {
		l.size = min(l.size+limitStep, limitMax)
	}
}

// halveIfSlow says whether an acquire was slow. All that were under way together halve the limit only once.
func (l *limit) halveIfSlow(began, at time.Duration) bool {
	isSlow := at-began > l.quickest+max(delayMin, l.quickest/2)+commitsPerAnswer*l.commit
	if isSlow && began >= l.halvedAt {
		l.size, l.halvedAt = max(l.size/2, limitMin), at
	}
	return isSlow
}

// admission keeps a client's acquires within its limit. The others queue here, in order, where they cost the cluster nothing.
//
// Invariant: the queue is empty unless all places are taken.
type admission struct {
	mu      sync.Mutex
	limit   limit
	pace    pace
	taken   int       // places
	open    int       // acquires: those that are queued here, have a place, or wait at a node
	queue   list.List // of chan struct{}, which is closed when its caller gets a place
	trouble string    // the latest of an acquire since the last answer
}

// ticket is an acquire that was admitted. One goroutine owns it.
type ticket struct {
	admission *admission
	began     time.Duration
	hasPlace  bool
	isBusy    bool // The client had many acquires open.
}

// enter waits for a place. It gives up while the caller still has some time, because a place would be wasted on a caller
// that leaves before the answer. It gives up at once if the queue is too long for that time, because the garbage collector
// would otherwise spend the program's CPU on the stacks of callers that wait in vain. The ticket must be closed.
func (a *admission) enter(ctx context.Context, b budget) (*ticket, error) {
	a.mu.Lock()
	if a.queue.Len() == 0 {
		a.pace = pace{}
	} else if stay := timeToQueue(ctx, b.wait+b.timeout); a.pace.isHopeless(a.queue.Len(), stay) {
		trouble := a.trouble
		a.mu.Unlock()
		time.Sleep(min(stay, hopelessStay))
		return nil, unsent(ctx, trouble)
	}
	a.open++
	t := &ticket{admission: a, hasPlace: true, isBusy: a.open > quietAcquiresMax}
	if a.taken < int(a.limit.size) {
		a.taken++
		a.mu.Unlock()
		t.began = now()
		return t, nil
	}
	admitted := make(chan struct{})
	queued := a.queue.PushBack(admitted)
	a.mu.Unlock()

	timer := time.NewTimer(timeToQueue(ctx, b.end()-now()))
	defer timer.Stop()
	select {
	case <-admitted:
	case <-ctx.Done():
	case <-timer.C:
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-admitted:
		t.began = now()
		return t, nil
	default:
	}
	a.queue.Remove(queued)
	a.open--
	return nil, unsent(ctx, a.trouble)
}

func unsent(ctx context.Context, trouble string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("lockstead: %w (nothing was sent)", ctx.Err())
	}
	return &Error{Kind: ErrUnavailable, Message: "nothing was sent, because the cluster is overloaded or down: it has " +
		"not kept up with the earlier acquires of this client" + ifAny(" (%s)", trouble)}
}

// timeToQueue is the caller's time but for a second, or half of it if that is more. A call may always outlast its budget
// by its last try, so even the shortest budget counts as two seconds.
func timeToQueue(ctx context.Context, left time.Duration) time.Duration {
	left = max(left, 2*time.Second)
	if deadline, has := ctx.Deadline(); has {
		left = min(left, time.Until(deadline))
	}
	return left - min(time.Second, left/2)
}

// noteTrouble keeps the report of a call, for those that are turned away.
func (a *admission) noteTrouble(report string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.trouble = report
}

// noteAnswer gives up the place of an acquire that the cluster has granted, or has found held.
func (t *ticket) noteAnswer(answered answer) {
	t.leave(func(a *admission) {
		if granted, ok := answered.(grant); ok {
			a.limit.noteGrant(granted.lease)
		}
		at := now()
		a.limit.noteAnswer(t.began, at, a.queue.Len() > 0)
		a.pace.noteAnswer(at, a.limit.size)
		a.trouble = ""
	})
}

// beginWait gives up the place of an acquire that goes on to wait at a node. Waiters would otherwise block free locks.
func (t *ticket) beginWait() { t.leave(func(*admission) {}) }

func (t *ticket) close() {
	t.leave(func(a *admission) { a.limit.halveIfSlow(t.began, now()) })
	t.admission.mu.Lock()
	defer t.admission.mu.Unlock()
	t.admission.open--
}

// leave gives the place to the next caller, after adapt. It does nothing if the place is gone already.
func (t *ticket) leave(adapt func(*admission)) {
	if !t.hasPlace {
		return
	}
	t.hasPlace = false
	a := t.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	adapt(a)
	for a.taken--; a.taken < int(a.limit.size) && a.queue.Len() > 0; a.taken++ {
		close(a.queue.Remove(a.queue.Front()).(chan struct{}))
	}
}
