package lockstead

import (
	"container/list"
	"context"
	"strings"
	"sync"
)

// waitersMax is how many callers with the same request may wait at the nodes. Each needs a connection there.
const waitersMax = 128

// waiters queues the further callers in the client, in order. The zero value is empty.
type waiters struct {
	mu    sync.Mutex
	lines map[waitKey]*waitLine // only those that have a caller
}

// waitKey is equal for callers that a node would serve one after the other, or all at once. It has the owner, so a nested
// acquire never queues behind callers that wait for its lock.
type waitKey struct {
	names, owner, schedule string
	permits, limit         int
	isPool, unlessDone     bool
}

// waitLine is the callers with one key. Its queue is empty unless waitersMax are at the nodes.
type waitLine struct {
	atNodes int
	queue   list.List // of chan struct{}, which is closed at its caller's turn
}

func (a *acquisition) waitKey() waitKey {
	asked := a.claim()
	key := waitKey{
		names: strings.Join(asked.names, "\x00"), owner: asked.owner, permits: asked.permits, limit: asked.limit,
		isPool: asked.isPool, unlessDone: a.UnlessDone,
	}
	if a.due != nil {
		key.schedule = a.due.schedule
	}
	return key
}

// enter returns true at the caller's turn, which must end with leave. It returns false at the end of the context or of the
// wait. After its wait the caller still asks a node, because only a node can say that the lock is held.
func (w *waiters) enter(ctx context.Context, key waitKey, b budget) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lines == nil {
		w.lines = map[waitKey]*waitLine{}
	}
	line := w.lines[key]
	if line == nil {
		line = new(waitLine)
		w.lines[key] = line
	}
	if line.atNodes < waitersMax {
		line.atNodes++
		return true
	}
	turn := make(chan struct{})
	queued := line.queue.PushBack(turn)
	w.mu.Unlock()
	awaitTurn(ctx, turn, b.start+b.wait-now())
	w.mu.Lock()
	line.queue.Remove(queued)
	return isClosed(turn)
}

// leave passes a turn on.
func (w *waiters) leave(key waitKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	line := w.lines[key]
	if next := line.queue.Front(); next != nil {
		close(line.queue.Remove(next).(chan struct{}))
		return
	}
	line.atNodes--
	if line.atNodes == 0 {
		delete(w.lines, key)
	}
}
