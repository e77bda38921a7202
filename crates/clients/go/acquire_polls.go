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
func (t *tries) planWait(x *try, body *acquisition, left time.Duration) {
	if body.isTry {
		return
	}
	longest := pollMax
	if t.triesFirst {
		longest = 0
	} else if x.isBorrowing = t.mayBorrow(); x.isBorrowing {
		longest = briefPoll
	}
	left = left.Truncate(time.Millisecond)
	x.wait, x.hasMoreWait = min(left, longest), left > longest
	body.Wait, body.Continued = x.wait.Milliseconds(), x.hasMoreWait
}

// mayBorrow says whether a waiter that gets no file descriptor may ask briefly on an ordinary connection. Its lock could
// otherwise lie free for ever. One waiter does so at a time, or one per second while no answer comes.
func (t *tries) mayBorrow() bool {
	last := t.client.borrowedAt.Load()
	if t.starvedAt == 0 || isWithin(t.starvedAt, time.Second) || isWithin(time.Duration(last), time.Second) {
		return false
	}
	return t.client.borrowedAt.CompareAndSwap(last, int64(now()))
}

// noteConnection takes in whether a try that has ended got a file descriptor.
func (t *tries) noteConnection(x *try) {
	if x.isBorrowing {
		t.client.borrowedAt.Store(0)
	}
	if x.isInCrowd && x.err != nil && x.err.isLocal {
		t.starvedAt = cmp.Or(t.starvedAt, now())
	} else {
		t.starvedAt = 0
	}
}

// sendWaiting is send for a request that waits for a lock. It is abandoned if its answer is later than patience allows.
func (c *Client) sendWaiting(x *try, patience time.Duration) {
	ctx, abandon := x.contextAndCancel()
	late := time.AfterFunc(x.wait+patience, func() { abandon(errAbandoned) }) // cheaper than a second context
	defer late.Stop()
	// A node that takes no connection is left without sitting out the wait.
	connecting := time.AfterFunc(time.Second+patience, func() {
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
