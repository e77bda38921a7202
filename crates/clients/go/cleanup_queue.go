package lockstead

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	cleanupTasksMax   = 10_000
	cleanupWorkersMax = 8
	// cleanupTurn is how long a task is tried before it makes room for the next one.
	cleanupTurn = 30 * time.Second
	// cleanupTaskAgeMax is far above the usual TTL, because no lock expires during an outage.
	cleanupTaskAgeMax = time.Hour
)

// cleanupQueue repeats releases and cancels in the background, if no node has answered them and no caller waits for them.
// If it drops a task, that lock expires.
type cleanupQueue struct {
	mu      sync.Mutex
	tasks   []cleanupTask // the next one first
	workers int
}

// cleanupTask is one release or cancel.
type cleanupTask struct {
	request
	since time.Duration
	ctx   context.Context // Close ends it.
}

func (q *cleanupQueue) add(c *Client, r request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.tasks) >= cleanupTasksMax {
		return
	}
	q.tasks = append(q.tasks, cleanupTask{r, now(), c.background.context()})
	if q.workers < cleanupWorkersMax {
		q.workers++
		go q.work(c)
	}
}

func (q *cleanupQueue) work(c *Client) {
	for next := q.swap(nil); next != nil; next = q.swap(next) {
		loop := c.newRetryLoop(next.request, budget{start: now(), timeout: cleanupTurn})
		loop.hasLock, loop.mayCombine = true, true
		if _, err := loop.call(next.ctx); !errors.Is(err, ErrUnavailable) {
			next = nil
		}
	}
}

// swap puts an unfinished task, if any, at the end of the queue, and takes the next one. If it returns nil, the worker ends.
func (q *cleanupQueue) swap(unfinished *cleanupTask) *cleanupTask {
	q.mu.Lock()
	defer q.mu.Unlock()
	if unfinished != nil {
		q.tasks = append(q.tasks, *unfinished)
	}
	for len(q.tasks) > 0 {
		next := q.tasks[0]
		if q.tasks[0], q.tasks = (cleanupTask{}), q.tasks[1:]; isWithin(next.since, cleanupTaskAgeMax) {
			return &next
		}
	}
	q.workers--
	return nil
}
