package lockstead

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	choresMax       = 10_000
	choresAtOnceMax = 8
	// choreTurn is how long a chore is tried before it makes room for the next one.
	choreTurn = 30 * time.Second
	// choreAgeMax is far above the usual TTL, because no lock expires during an outage.
	choreAgeMax = time.Hour
)

// chores are the releases and cancels that no node has answered, and that no caller waits for. They are repeated in the
// background. A chore that is dropped leaves its lock to expire.
type chores struct {
	mu      sync.Mutex
	queue   []chore // the next one first
	workers int
}

type chore struct {
	request
	since time.Duration
	ctx   context.Context // Close ends it.
}

func (all *chores) add(c *Client, r request) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.queue) >= choresMax {
		return
	}
	all.queue = append(all.queue, chore{r, now(), c.background.context()})
	if all.workers < choresAtOnceMax {
		all.workers++
		go all.work(c)
	}
}

func (all *chores) work(c *Client) {
	for next := all.swap(nil); next != nil; next = all.swap(next) {
		t := c.tries(next.request, budget{start: now(), timeout: choreTurn})
		t.hasLock, t.mayCombine = true, true
		if _, err := t.call(next.ctx); !errors.Is(err, ErrUnavailable) {
			next = nil
		}
	}
}

// swap puts an unfinished chore, if any, at the end of the queue, and takes the next one. If it returns nil, the worker ends.
func (all *chores) swap(unfinished *chore) *chore {
	all.mu.Lock()
	defer all.mu.Unlock()
	if unfinished != nil {
		all.queue = append(all.queue, *unfinished)
	}
	for len(all.queue) > 0 {
		next := all.queue[0]
		if all.queue[0], all.queue = (chore{}), all.queue[1:]; isWithin(next.since, choreAgeMax) {
			return &next
		}
	}
	all.workers--
	return nil
}
