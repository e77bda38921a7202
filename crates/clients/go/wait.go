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
	// olderWaitMax is the same for a cluster that keeps no place after a poll. Proxies close connections that are silent
	// for a minute.
	olderWaitMax = 50 * time.Second
	// olderFor is how long a cluster that has refused a poll counts as older. It may be upgraded.
	olderFor = time.Minute
	// briefPoll is the wait of a request that borrows a connection.
	briefPoll = 5 * time.Millisecond
)

var errAbandoned = errors.New("it stopped answering while the request waited")

// planWait sets how long a copy of an acquire waits, if its caller has so much time left.
func (t *tries) planWait(x *try, body *acquisition, left time.Duration) {
	if body.isTry {
		return
	}
	polls, longest := !isWithin(time.Duration(t.client.refusedPollAt.Load()), olderFor), olderWaitMax
	if t.triesFirst {
		longest = 0
	} else if x.isBorrowing = t.mayBorrow(); x.isBorrowing {
		longest = briefPoll
	} else if polls {
		longest = pollMax
	}
	left = left.Truncate(time.Millisecond)
	x.wait, x.hasMoreWait = min(left, longest), left > longest
	x.isContinued = polls && x.hasMoreWait
	body.Wait, body.Continued = x.wait.Milliseconds(), x.isContinued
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

// isRefusedAsPoll says whether the cluster may be too old for `continued`.
func (x *try) isRefusedAsPoll() bool {
	return x.isContinued && x.err != nil && (x.err.field == "continued" || x.err.Code == "needs_upgrade")
}

// sendWaiting is send for a request that waits for a lock. It is abandoned if its answer is later than patience allows.
// A long wait at an older cluster is also abandoned if a probe on another connection gets no response within that time.
func (c *Client) sendWaiting(ctx context.Context, x *exchange, patience time.Duration) {
	isLong, limit := x.wait > pollMax, x.wait+patience
	if isLong {
		limit = x.wait + grace
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errAbandoned)
	defer cancel()
	ctx, abandon := context.WithCancelCause(ctx)
	defer abandon(nil)
	// A node that takes no connection is left without sitting out the wait.
	connecting := time.AfterFunc(time.Second+patience, func() {
		if !x.isConnected.Load() {
			abandon(errAbandoned)
		}
	})
	defer connecting.Stop()
	if isLong {
		go func() {
			for sleep(ctx, time.Second) == nil && c.isAlive(ctx, x.node, patience) {
			}
			abandon(errAbandoned)
		}()
	}
	c.send(ctx, x)
	if x.isAbandoned = x.err != nil && context.Cause(ctx) == errAbandoned; x.isAbandoned {
		// Behind one address, the idle connections may lead to the same dead host.
		x.node.closeIdle()
	}
}

// isAlive says whether any HTTP response comes from a node in time.
func (c *Client) isAlive(ctx context.Context, n *node, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		probe := exchange{request: greeting, node: n, key: c.keys.get()}
		if c.send(ctx, &probe); !probe.isStale {
			return probe.status != 0
		}
	}
}
