package lockstead

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// quietAcquiresMax is how many acquires a client may have open without being busy.
	quietAcquiresMax = 8
	// hopelessStay is how long a caller is kept that would get no place in time, so that a loop of retries doesn't spin.
	hopelessStay = 10 * time.Millisecond
	// farFrom is the time of an answer from which the link, or the disk, counts as slow.
	farFrom = 10 * time.Millisecond
	// loadedFrom is the multiple of the quickest time from which an answer shows load, and not distance.
	loadedFrom = 3
)

// admission keeps a client's acquires within its limit. The others queue here, in order, where they cost the cluster nothing.
//
// Invariant: the queue is empty unless all places are taken.
type admission struct {
	mu            sync.Mutex
	limit         admissionLimit
	stalls        stallMeter // It runs while callers are queued.
	throughput    throughput
	ownThroughput throughput // by a clock that stands still while the program is blocked
	taken         int        // places
	open          int        // acquires: those that are queued here, have a place, or wait at a node
	queue         list.List  // of chan struct{}, which is closed when its caller gets a place
	trouble       string     // the latest of an acquire since the last answer

	isFar atomic.Bool // Even the quickest answer has taken farFrom, and the last one showed no load.
}

// admittedAcquire is an acquire that got a place, which it keeps until it is answered or waits at a node.
// One goroutine owns it.
type admittedAcquire struct {
	admission *admission
	began     time.Duration
	extraTime time.Duration // what the caller gets back, because the program was blocked while it was queued
	hasPlace  bool
	isBusy    bool // The client had many acquires open.
}

// enter waits for a place. It gives up while the caller still has some time, because a place would be wasted on a caller
// that leaves before the answer. It gives up at once if the queue is too long for that time, because the garbage collector
// would otherwise spend the program's CPU on the stacks of callers that wait in vain. The result must be closed.
//
// The budget doesn't run while the program is blocked, except in an outage. The deadline of the context always does.
func (a *admission) enter(ctx context.Context, b budget) (*admittedAcquire, error) {
	contextStay := stayByContext(ctx)
	budgetStay := stayByBudget(b)
	a.mu.Lock()
	if ahead := a.queue.Len(); ahead == 0 {
		a.throughput = throughput{}
		a.ownThroughput = throughput{}
	} else if a.throughput.isHopeless(ahead, contextStay) || a.ownThroughput.isHopeless(ahead, budgetStay) {
		trouble := a.trouble
		a.mu.Unlock()
		time.Sleep(min(contextStay, hopelessStay))
		return nil, unsent(ctx, trouble)
	}
	a.open++
	admitted := &admittedAcquire{admission: a, hasPlace: true, isBusy: a.open > quietAcquiresMax}
	if a.taken < int(a.limit.size) {
		a.taken++
		a.mu.Unlock()
		admitted.began = now()
		return admitted, nil
	}
	turn := make(chan struct{})
	queued := a.queue.PushBack(turn)
	a.stalls.run(&a.mu, &a.queue)
	blockedBefore := a.stalls.blocked()
	a.mu.Unlock()

	arrived := now()
	for left := min(contextStay, budgetStay); ; {
		awaitTurn(ctx, turn, left)
		admitted.began = now()
		a.mu.Lock()
		admitted.extraTime = a.stalls.excusedSince(blockedBefore)
		if isClosed(turn) {
			a.mu.Unlock()
			return admitted, nil
		}
		left = min(contextStay, budgetStay+admitted.extraTime) - (admitted.began - arrived)
		if left <= 0 || ctx.Err() != nil {
			break
		}
		a.mu.Unlock()
	}
	defer a.mu.Unlock()
	a.queue.Remove(queued)
	a.open--
	return nil, unsent(ctx, a.trouble)
}

// awaitTurn returns when the channel is closed, the context ends, or the time is over.
func awaitTurn(ctx context.Context, turn <-chan struct{}, within time.Duration) {
	timer := time.NewTimer(within)
	defer timer.Stop()
	select {
	case <-turn:
	case <-ctx.Done():
	case <-timer.C:
	}
}

func isClosed(turn <-chan struct{}) bool {
	select {
	case <-turn:
		return true
	default:
		return false
	}
}

func unsent(ctx context.Context, trouble string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("lockstead: %w (nothing was sent)", ctx.Err())
	}
	return &Error{Kind: ErrUnavailable, Message: "nothing was sent, because the cluster is overloaded or down: it has " +
		"not kept up with the earlier acquires of this client" + ifAny(" (%s)", trouble)}
}

// stayByBudget is how long a caller may queue: all its time but for a second. A call may always outlast its budget by its
// last try, so even the shortest budget gives a second.
func stayByBudget(b budget) time.Duration {
	return max(b.end()-now()-time.Second, time.Second)
}

// stayByContext is the time until the deadline but for a second, or half of it if that is more.
func stayByContext(ctx context.Context) time.Duration {
	deadline, has := ctx.Deadline()
	if !has {
		return Forever
	}
	left := time.Until(deadline)
	return left - min(time.Second, left/2)
}

// noteTrouble keeps the report of a call, for those that are turned away.
func (a *admission) noteTrouble(report string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.trouble = report
	a.stalls.noteTrouble()
}

// noteAnswer gives up the place of an acquire that the cluster has granted, or has found held.
func (aa *admittedAcquire) noteAnswer(answered answer) {
	aa.leave(func(a *admission) {
		if granted, ok := answered.(grant); ok {
			a.limit.noteGrant(granted.lease)
		}
		at := now()
		a.limit.noteAnswer(aa.began, at, a.queue.Len() > 0)
		a.isFar.Store(a.limit.quickest >= farFrom && at-aa.began < loadedFrom*a.limit.quickest)
		a.throughput.noteAnswer(at, a.limit.size)
		a.ownThroughput.noteAnswer(at-a.stalls.blocked(), a.limit.size)
		a.trouble = ""
		a.stalls.noteAnswer()
	})
}

// beginWait gives up the place of an acquire that goes on to wait at a node. Waiters would otherwise block free locks.
func (aa *admittedAcquire) beginWait() { aa.leave(func(*admission) {}) }

func (aa *admittedAcquire) close() {
	aa.leave(func(a *admission) { a.limit.halveIfSlow(aa.began, now()) })
	aa.admission.mu.Lock()
	defer aa.admission.mu.Unlock()
	aa.admission.open--
}

// leave gives the place to the next caller, after adapt. It does nothing if the place is gone already.
func (aa *admittedAcquire) leave(adapt func(*admission)) {
	if !aa.hasPlace {
		return
	}
	aa.hasPlace = false
	a := aa.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	adapt(a)
	for a.taken--; a.taken < int(a.limit.size) && a.queue.Len() > 0; a.taken++ {
		close(a.queue.Remove(a.queue.Front()).(chan struct{}))
	}
}
