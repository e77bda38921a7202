package lockstead

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"time"
)

func (a acquisition) request() request {
	r := request{path: acquirePath, body: &a, decode: decodeGrant}
	if a.AnyOf != nil {
		r.decode = decodeGrantFrom(a.AnyOf)
	}
	return r
}

// acquire takes a lock, and also returns until when to count on it.
func (c *Client) acquire(ctx context.Context, body *acquisition, b budget) (*grant, time.Duration, error) {
	if b.wait > 0 && !body.isTry {
		body.holds = holdsOf(ctx)
		key := body.waitKey()
		shard := &c.waiters[key%waiterShards]
		extra := extraWaiter{key, body.holds}
		hasTurn := shard.tryEnter(key)
		if !hasTurn && !body.isFilledBy(waitersMax) { // Only a node can then say that the lock is full.
			body.isTry = true
			granted, deadline, err := c.acquire(ctx, body, b)
			if !errors.Is(err, ErrHeld) && !errors.Is(err, ErrRefused) {
				return granted, deadline, err
			}
			body.isTry = false
		}
		if !hasTurn && c.extraWaiters.tryEnter(extra) {
			defer c.extraWaiters.leave(extra)
		} else if hasTurn || shard.enter(ctx, key, b) {
			defer shard.leave(key)
		}
	}
	if body.purpose == forBareToken && !hasAskedForBareToken.Load() { // A store in each call would make all CPUs contend.
		hasAskedForBareToken.Store(true)
	}
	var bare *acquireInFlight
	if body.purpose == forBareToken && body.Owner != nil {
		bare = processRegistry.beginAcquire(c, body)
		defer processRegistry.endAcquire(bare)
	}
	for {
		granted, deadline, err := c.obtain(ctx, body, b)
		if err != nil || bare == nil || processRegistry.acceptBare(bare, granted.Token) {
			return granted, deadline, explainTTL(err, body.givenTTL)
		}
	}
}

// obtain is askUntilValid, once the client has a place for it.
//
// In a surge, tens of thousands of callers wait in here. So this function and those that call it have few variables,
// and pass large values by pointer. Otherwise each goroutine would double its stack.
func (c *Client) obtain(ctx context.Context, body *acquisition, b budget) (*grant, time.Duration, error) {
	asked := body.claim()
	if err := processRegistry.awaitReleases(ctx, c, asked, b); err != nil {
		return nil, 0, err
	}
	admitted, err := c.admission.enter(ctx, b)
	if err != nil {
		return nil, 0, err
	}
	defer admitted.close()
	b.timeout += admitted.extraTime
	return c.askUntilValid(ctx, body, asked, b, admitted)
}

// askUntilValid asks until it has a grant that is still valid, and also returns until when to count on it.
func (c *Client) askUntilValid(
	ctx context.Context, wanted *acquisition, asked claim, b budget, admitted *admittedAcquire,
) (*grant, time.Duration, error) {
	body := *wanted
	body.Metadata = metadata(body.Labels)
	hasWaited := false
	// Both checks come right before a request, because a new client doesn't know its cluster earlier.
	onAcquire := func(next *acquisition) {
		if next.Wait > 0 && !hasWaited {
			hasWaited = true
			admitted.beginWait()
			c.warnIfWaitingForItself(ctx, asked)
		}
		if processRegistry.isNested(c, asked) { // Any labels would replace those of the outer lock.
			next.Metadata = ""
		}
	}
	for {
		var id [16]byte
		rand.Read(id[:]) // It never fails.
		body.RequestID = hex.EncodeToString(id[:])
		loop := c.newRetryLoop(body.request(), b)
		// The grant of an owner is never cancelled, so only closing its own connection withdraws the request.
		loop.mayCombine, loop.onAcquire = body.Owner == nil, onAcquire
		loop.onAnswer, loop.onTrouble = admitted.noteAnswer, c.admission.noteTrouble
		// A free lock then needs no connection of its own, and its acquire keeps its place until the answer.
		loop.triesFirst = admitted.isBusy
		loop.isInCrowd = admitted.isBusy
		won, err := loop.run(ctx)
		if err == nil {
			granted := won.answer.(grant)
			if granted.Warnings != nil {
				c.passOnWarnings(body.Name, *granted.Warnings)
			}
			if deadline := granted.deadline(won.sent); now() < deadline {
				if loop.isClean() {
					loop.closeAll()
					return &granted, deadline, nil
				}
				cancel := &cleanupCancel{loop: loop, body: body, kept: granted.Fence}
				cancel.cleanUp(min(c.nodes.cleanUpTime(), (deadline-now())/8)) // Nobody renews the lock meanwhile.
				return &granted, deadline, nil
			}
		}
		if held := new(Error); errors.As(err, &held) && held.Kind == ErrHeld {
			held.describeHeld(body.Name)
			held.describePeriod()
			if body.job != nil {
				c.passOnWarnings(body.Name, held.warnings)
				c.warnIfMisscheduled(body, held)
			}
		}
		if body.AnyOf != nil {
			describePool(err)
		}
		// A grant that came too late is cancelled, since the cluster may count it for longer than we may.
		cancel := &cleanupCancel{loop: loop, body: body, hasUnusedGrant: err == nil}
		cancel.cleanUp(c.nodes.cleanUpTime())
		if err == nil {
			if now() < b.end() {
				continue
			}
			err = &Error{Kind: ErrUnavailable, Message: "no node could decide: " + won.node.address +
				": the answer came after the lock had expired: use a longer TTL"}
		}
		return nil, 0, err
	}
}

// decodeGrantFrom returns a decoder that accepts only the grant of a lock of this pool.
func decodeGrantFrom(pool []string) func([]byte) answer {
	return func(text []byte) answer {
		if granted, ok := decodeGrant(text).(grant); ok && slices.Contains(pool, granted.Name) {
			return granted
		}
		return nil
	}
}

// describePool adds to the message of a refusal what it means for a pool.
func describePool(err error) {
	if refused := new(Error); errors.As(err, &refused) && refused.Kind == ErrHeld {
		refused.Message = "no lock of the pool is free; " + refused.Message
	}
}
