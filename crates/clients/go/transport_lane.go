package lockstead

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// yieldsMax is how often the sender of a batch lets other goroutines run and join.
	yieldsMax = 16
	// requestsMax is how many requests with acquires and releases may be open at a node that takes batches.
	requestsMax = 8
	// On a long link, the wait for a free request would cost a good part of a round trip. So farRequestsMax may be open
	// there, while at most farTriesMax tries are under way. More tries mean load, which needs larger batches.
	farRequestsMax = 32
	farTriesMax    = 64
	// probeLead is how much later than a probe batches may be answered, as at the end of a pause.
	probeLead = 500 * time.Millisecond
)

var errSilent = fmt.Errorf("no answer within %v", grace)

// lane combines the tries that goroutines make at one node at the same time.
//
//  1. No try waits for a timer. It waits for an earlier request only if too many are open, and the next batch grows then.
//     So a slow node gets larger batches, not more connections.
//  2. A try that is closed before its turn is never sent.
//  3. A try in a batch ends only with the batch, even if it is closed before: the batch may still be sent and take effect.
//     So its call learns of a late grant as it does from any slow try, and knows whether to release it.
//  4. A request is closed after a silence as long as grace, or dead connections would block the lane.
//
// Silent batches usually mean a slow node. But a link may also lose only large requests. So while batches are silent, one
// more request is open: a probe, with a single try. If only that is answered, the node gets no batches for a while.
//
// A lane of renewals has neither a bound nor probes. Renewals must not wait, so they go alone as soon as a batch is slow.
type lane struct {
	isOfRenewals bool

	mu          sync.Mutex
	underWay    int    // tries that their calls have not received yet
	queue       []*try // not sent yet, the oldest first
	requests    int    // that are open or being gathered, without the probe
	isGathering bool
	answeredAt  time.Duration // of the last batch
	isSilent    bool          // A batch has been slow, and none was answered since it was sent.
	hasProbe    bool
}

// startCombined starts a try that may share a batch.
func (c *Client) startCombined(x *try) {
	x.lane = &x.node.acquiresAndReleases
	if x.path == renewPath {
		x.lane = &x.node.renewals
	}
	c.update(x.lane, func(l *lane) {
		l.underWay++
		l.queue = append(l.queue, x)
	})
}

func (x *try) leaveLane() {
	if l := x.lane; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.underWay--
	}
}

// update changes a lane, and starts the requests that it has room for.
func (c *Client) update(l *lane, change func(*lane)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(l)
	for l.dropClosed(); len(l.queue) > 0; l.dropClosed() {
		x := l.queue[0]
		takesBatches := l.takesBatches(x.node)
		switch {
		case l.isSilent && !l.hasProbe:
			l.hasProbe = true
			go c.sendProbe(l, l.pop())
		case l.isGathering || l.requests >= c.requestsAllowed(l, takesBatches):
			return
		case l.underWay == 1 || !takesBatches:
			l.requests++
			go c.sendTries(l, &batch{tries: []*try{l.pop()}})
		default:
			l.requests++
			l.isGathering = true
			go c.gather(l)
		}
	}
}

func (l *lane) takesBatches(n *node) bool {
	if l.isOfRenewals {
		return n.takesRenewalBatches()
	}
	return !isWithin(n.history().batchFailedAt, batchPause)
}

// requestsAllowed is how many requests a lane may have open now.
func (c *Client) requestsAllowed(l *lane, takesBatches bool) int {
	isFarWithoutLoad := c.admission.isFar.Load() && l.underWay <= farTriesMax
	switch {
	case l.isOfRenewals:
		return math.MaxInt
	case !takesBatches:
		return batchOperationsMax
	case isFarWithoutLoad && !l.isSilent:
		return farRequestsMax
	}
	return requestsMax
}

// hasAnsweredSince says whether the node has answered a batch of this lane at or after this moment.
func (l *lane) hasAnsweredSince(moment time.Duration) bool { return l.answeredAt >= moment }

func (l *lane) pop() *try {
	x := l.queue[0]
	l.queue[0], l.queue = nil, l.queue[1:]
	return x
}

// dropClosed ends the closed tries at the head of the queue.
func (l *lane) dropClosed() {
	for len(l.queue) > 0 && l.queue[0].isCancelled() {
		x := l.pop()
		x.err = connectionError(errClosed)
		x.end()
	}
}

// gather lets other goroutines run while the queue grows. Then it sends what fits into a batch.
func (c *Client) gather(l *lane) {
	for yields, size := 0, 0; yields < yieldsMax; yields++ {
		l.mu.Lock()
		before := size
		size = len(l.queue)
		l.mu.Unlock()
		if size <= before || size >= batchOperationsMax {
			break
		}
		runtime.Gosched()
	}
	b := new(batch)
	c.update(l, func(l *lane) {
		l.isGathering = false
		b.tries = make([]*try, 0, min(len(l.queue), batchOperationsMax))
		for l.dropClosed(); len(l.queue) > 0; l.dropClosed() {
			x := l.queue[0]
			if hasOtherKey := b.size > 0 && x.key != b.key; hasOtherKey {
				break
			}
			if wasAdded := b.add(x.path, x.body); !wasAdded {
				break
			}
			b.node = x.node
			b.key = x.key
			b.tries = append(b.tries, l.pop())
		}
	})
	c.sendTries(l, b)
}

// sendTries sends one request, and ends its tries.
func (c *Client) sendTries(l *lane, b *batch) {
	if len(b.tries) == 1 {
		c.sendWithinGrace(b.tries[0])
	} else if len(b.tries) > 1 {
		c.sendTogether(l, b)
	}
	b.free()
	c.update(l, func(l *lane) { l.requests-- })
	for _, x := range b.tries {
		if x.isTurnedBack {
			x.isConnected.Store(false)
			go c.sendAlone(x)
		} else {
			x.end()
		}
	}
}

// sendTogether gives each try its outcome, even one that is cancelled: the connection is closed only when all are.
func (c *Client) sendTogether(l *lane, b *batch) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	var cancelled atomic.Int64
	count := func(cause error) {
		if cancelled.Add(1) == int64(len(b.tries)) {
			cancel(cause)
		}
	}
	for _, x := range b.tries {
		x.whenCancelled(count)
	}
	var whole *exchange
	if first := b.tries[0]; l.isOfRenewals {
		whole = c.sendRenewals(ctx, b, first.slowAt-first.started, func(context.Context, time.Duration) {})
	} else {
		whole = c.sendAndNoteSilence(ctx, l, b)
	}
	for i, x := range b.tries {
		x.takeShare(whole, i)
	}
}

func (c *Client) sendWithinGrace(x *try) {
	ctx, cancel := x.contextAndCancel()
	silence := time.AfterFunc(grace, func() { cancel(errSilent) }) // cheaper than a second context
	defer silence.Stop()
	c.send(ctx, &x.exchange)
}

func (c *Client) sendAndNoteSilence(ctx context.Context, l *lane, b *batch) *exchange {
	sent := now()
	silence := time.AfterFunc(b.node.answerTime(), func() {
		c.update(l, func(l *lane) {
			if !l.hasAnsweredSince(sent) {
				l.isSilent = true
			}
		})
	})
	defer silence.Stop()
	ctx, cancel := context.WithTimeoutCause(ctx, grace, errSilent)
	defer cancel()
	whole := c.sendBatch(ctx, b)
	if whole.status != 0 {
		c.update(l, func(l *lane) {
			l.isSilent = false
			l.answeredAt = now()
		})
	}
	return whole
}

// sendProbe sends one try alone while batches are silent. If the node decides it and the batches stay silent, the node gets
// no batches for a while.
func (c *Client) sendProbe(l *lane, x *try) {
	c.sendWithinGrace(x)
	isDecided := x.err == nil || x.err.Kind != ErrUnavailable
	endedAt := now()
	x.end()
	if isDecided {
		time.Sleep(probeLead)
	}
	c.update(l, func(l *lane) {
		l.hasProbe = false
		areBatchesLost := l.isSilent && !l.hasAnsweredSince(endedAt)
		if isDecided && areBatchesLost {
			l.isSilent = false
			x.node.note(func(h *health) { h.batchFailedAt = now() })
		}
	})
}
