package lockstead

import (
	"cmp"
	"context"
	"errors"
	"time"
)

const (
	// pollMax is the longest wait of one request. Only its answer shows that its connection is still alive.
	pollMax = 5 * time.Second
	// briefPoll is the wait of a request that borrows a connection.
	briefPoll = 5 * time.Millisecond
)

var errAbandoned = errors.New("it stopped answering while the request waited")

// planWait sets how long a copy of an acquire waits, if its caller has so much time left.
func (l *retryLoop) planWait(x *try, body *acquisition, left time.Duration) {
	if body.isTry {
		return
	}
	longest := pollMax
	if l.triesFirst {
		longest = 0
	} else if x.isBorrowing = l.mayBorrow(); x.isBorrowing {
		longest = briefPoll
	}
	left = left.Truncate(time.Millisecond)
	x.wait, x.hasMoreWait = min(left, longest), left > longest
	body.Wait, body.Continued = x.wait.Milliseconds(), x.hasMoreWait
}

// mayBorrow says whether a waiter that gets no file descriptor may ask briefly on an ordinary connection. Its lock could
// otherwise lie free for ever. One waiter does so at a time, or one per second while no answer comes.
func (l *retryLoop) mayBorrow() bool {
	last := l.client.borrowedAt.Load()
	if l.starvedAt == 0 || isWithin(l.starvedAt, time.Second) || isWithin(time.Duration(last), time.Second) {
		return false
	}
	return l.client.borrowedAt.CompareAndSwap(last, int64(now()))
}

// noteConnection takes in whether a try that has ended got a file descriptor.
func (l *retryLoop) noteConnection(x *try) {
	if x.isBorrowing {
		l.client.borrowedAt.Store(0)
	}
	if x.isInCrowd && x.err != nil && x.err.isLocal {
		l.starvedAt = cmp.Or(l.starvedAt, now())
	} else {
		l.starvedAt = 0
	}
}

// sendWaiting is send for a request that waits for a lock. It is abandoned if no answer comes within timeout after its wait.
func (c *Client) sendWaiting(x *try, timeout time.Duration) {
	ctx, abandon := x.contextAndCancel()
	late := time.AfterFunc(x.wait+timeout, func() { abandon(errAbandoned) }) // cheaper than a second context
	defer late.Stop()
	// A node that takes no connection is left without sitting out the wait.
	connecting := time.AfterFunc(time.Second+timeout, func() {
		if !x.isConnected.Load() {
			abandon(errAbandoned)
		}
	})
	defer connecting.Stop()
	c.send(ctx, &x.exchange)
	if x.isAbandoned = x.err != nil && context.Cause(ctx) == errAbandoned; x.isAbandoned {
		// Behind one address, the idle connections may lead to the same dead host.
		x.node.closeIdle()
	}
}
