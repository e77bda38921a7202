package lockstead

import (
	"runtime"
	"sync"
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
	underWay int        // tries, alone or in batches, that their calls have not received yet
	open     *gathering // or nil
}

// gathering is a batch that tries may join until it is sent.
type gathering struct {
	batch
	tries []*try // one for each member
}

// startCombined starts a try that may share a batch. Only the first member of a batch starts a goroutine.
func (c *Client) startCombined(x *try) {
	l := &x.node.acquiresAndReleases
	if x.path == renewPath {
		l = &x.node.renewals
	}
	x.lane = l
	takesBatches := x.node.takesBatches()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.underWay++; l.underWay == 1 || !takesBatches {
		go c.sendAlone(x)
	} else if l.open == nil || l.open.key != x.key || !l.open.join(x) {
		l.open = &gathering{batch: batch{node: x.node, key: x.key}}
		l.open.join(x)
		go c.sendGathered(l, l.open)
	}
}

func (x *try) leaveLane() {
	if l := x.lane; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.underWay--
	}
}

// join adds a try if there is room.
func (g *gathering) join(x *try) bool {
	if !g.add(member{&x.exchange, x.ctx}) {
		return false
	}
	g.tries = append(g.tries, x)
	return true
}

// sendGathered sends a batch once it has stopped growing, and ends its tries.
func (c *Client) sendGathered(l *lane, g *gathering) {
	if l.gather(g) == 1 {
		c.sendAlone(g.tries[0])
		return
	}
	c.sendBatch(&g.batch, g.tries[0].slowAt-g.tries[0].started, func() {})
	for _, x := range g.tries {
		if x.isTurnedBack {
			x.isConnected.Store(false)
			go c.sendAlone(x)
		} else {
			x.end()
		}
	}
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
