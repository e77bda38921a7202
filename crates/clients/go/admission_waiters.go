package lockstead

import (
	"container/list"
	"context"
	"hash/maphash"
	"slices"
	"sync"
)

// waitersMax is how many callers with the same request may wait at the nodes. Each needs a connection there.
const waitersMax = 128

// extraWaitersMax is how many callers of a client may wait at the nodes beyond waitersMax.
const extraWaitersMax = 128

// waiterShards is into how many parts a client splits them, so that the callers of different locks rarely share a mutex.
const waiterShards = 64

// waiters queues the further callers in the client, in order. The zero value is empty.
//
// In a surge, most callers have a lock of their own. They cost no allocation here, and nothing for the garbage collector.
type waiters struct {
	mu      sync.Mutex
	atNodes map[waitKey]int        // never 0
	queues  map[waitKey]*list.List // of chan struct{}, which is closed at its caller's turn; only where waitersMax are at the nodes
}

// waitKey is a hash that is equal for callers that a node would serve one after the other, or all at once. It covers the
// owner, so a nested acquire never queues behind callers that wait for its lock.
type waitKey uint64

var waitKeySeed = maphash.MakeSeed()

func (a *acquisition) waitKey() waitKey {
	type terms struct {
		names                 uint64
		mode, owner, schedule string
		permits, limit        int
		isPool, unlessDone    bool
	}
	asked := terms{mode: a.Mode, permits: a.Permits, limit: a.Limit, isPool: a.AnyOf != nil, unlessDone: a.UnlessDone}
	for _, names := range [][]string{{a.Name}, a.Also, a.AnyOf} {
		for _, name := range names {
			asked.names += maphash.String(waitKeySeed, name)
		}
	}
	if a.Owner != nil {
		asked.owner = *a.Owner
	}
	if a.job != nil {
		asked.schedule = a.job.expression
	}
	return waitKey(maphash.Comparable(waitKeySeed, asked))
}

// isFilledBy says whether so many callers with this request surely leave no room for another. Those with one owner share
// their hold.
func (a *acquisition) isFilledBy(callers int) bool {
	if a.Mode == "shared" || a.Owner != nil {
		return false
	}
	return max(a.Limit, 1)*max(len(a.AnyOf), 1) <= callers
}

// tryEnter is enter for a caller that doesn't queue.
func (w *waiters) tryEnter(key waitKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.takeFreeTurn(key)
}

// takeFreeTurn needs the mutex.
func (w *waiters) takeFreeTurn(key waitKey) bool {
	if w.atNodes == nil {
		w.atNodes = map[waitKey]int{}
		w.queues = map[waitKey]*list.List{}
	}
	if w.atNodes[key] < waitersMax {
		w.atNodes[key]++
		return true
	}
	return false
}

// enter returns true at the caller's turn, which must end with leave. It returns false at the end of the context or of the
// wait. After its wait the caller still asks a node, because only a node can say that the lock is held.
func (w *waiters) enter(ctx context.Context, key waitKey, b budget) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.takeFreeTurn(key) {
		return true
	}
	queue := w.queues[key]
	if queue == nil {
		queue = list.New()
		w.queues[key] = queue
	}
	turn := make(chan struct{})
	queued := queue.PushBack(turn)
	w.mu.Unlock()
	awaitTurn(ctx, turn, b.start+b.wait-now())
	w.mu.Lock()
	queue.Remove(queued)
	return isClosed(turn)
}

// leave passes a turn on.
func (w *waiters) leave(key waitKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if queue := w.queues[key]; queue != nil && queue.Len() > 0 {
		close(queue.Remove(queue.Front()).(chan struct{}))
		return
	}
	delete(w.queues, key)
	w.atNodes[key]--
	if w.atNodes[key] == 0 {
		delete(w.atNodes, key)
	}
}

// extraWaiters lets one caller for each list of holds skip the client's queue. In that queue it would hide a deadlock from
// the leader. The zero value is empty.
type extraWaiters struct {
	mu      sync.Mutex
	atNodes []extraWaiter
}

type extraWaiter struct {
	key   waitKey
	holds callerHolds
}

// tryEnter says whether the caller may pass. If so, it must call leave.
func (e *extraWaiters) tryEnter(caller extraWaiter) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !caller.holds.hasFence() || len(e.atNodes) == extraWaitersMax || slices.Contains(e.atNodes, caller) {
		return false
	}
	e.atNodes = append(e.atNodes, caller)
	return true
}

func (e *extraWaiters) leave(caller extraWaiter) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.atNodes = without(e.atNodes, caller)
}
