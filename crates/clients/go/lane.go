package lockstead

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// yieldsMax is how often the sender of a batch lets other goroutines run and join.
const yieldsMax = 16

// lane combines the tries that goroutines make at one node at the same time.
//
//  1. No try waits for a timer, or for the answer to an earlier request.
//  2. A try in a batch ends only with the batch, even if it is closed before: the batch may still be sent and take effect.
//     So its call learns of a late grant as it does from any slow try, and knows whether to release it.
type lane struct {
	mu       sync.Mutex
	underWay int        // tries, alone or in batches
	open     *gathering // or nil
}

// gathering is a batch that tries may join until it is sent.
type gathering struct {
	batch
	ended chan struct{}
}

// sendCombined is send for a request that may share a batch.
func (c *Client) sendCombined(ctx context.Context, x *exchange, patience time.Duration) {
	l := &x.node.acquiresAndReleases
	if x.path == renewPath {
		l = &x.node.renewals
	}
	hasCompany := l.count(+1) > 1
	defer l.count(-1)
	if hasCompany && x.node.takesBatches() {
		g, isSender := l.join(member{x, ctx})
		if isSender {
			if x.isTurnedBack = l.gather(g) == 1; !x.isTurnedBack {
				c.sendBatch(&g.batch, patience, func() {})
			}
			close(g.ended)
		}
		if <-g.ended; !x.isTurnedBack {
			return
		}
		x.isConnected.Store(false)
	}
	c.send(ctx, x)
}

// count changes the number of tries under way, and returns it.
func (l *lane) count(change int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.underWay += change
	return l.underWay
}

// join adds a member to the open batch, or else opens one, which that member has to send.
func (l *lane) join(m member) (g *gathering, isSender bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open != nil && l.open.key == m.key && l.open.add(m) {
		return l.open, false
	}
	l.open = &gathering{batch: batch{node: m.node, key: m.key}, ended: make(chan struct{})}
	l.open.add(m)
	return l.open, true
}

// gather lets other goroutines run while the batch grows. Then it closes the batch, and returns its size.
func (l *lane) gather(g *gathering) (size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for yields := 0; yields < yieldsMax && size < len(g.members); yields++ {
		size = len(g.members)
		l.mu.Unlock()
		runtime.Gosched()
		l.mu.Lock()
	}
	if l.open == g {
		l.open = nil
	}
	return len(g.members)
}
