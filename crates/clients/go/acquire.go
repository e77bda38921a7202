package lockstead

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync"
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
func (c *Client) acquire(ctx context.Context, body acquisition, b budget) (grant, time.Duration, error) {
	asked := body.claim()
	if err := processRegistry.awaitReleases(ctx, c, asked, b); err != nil {
		return grant{}, 0, err
	}
	ticket, err := c.admission.enter(ctx, b)
	if err != nil {
		return grant{}, 0, err
	}
	defer ticket.close()
	body.Metadata = metadata(body.Labels)
	hasWaited := false
	// Both checks come right before a request, because a new client doesn't know its cluster earlier.
	onAcquire := func(next *acquisition) {
		if next.Wait > 0 && !hasWaited {
			hasWaited = true
			ticket.beginWait()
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
		t := c.tries(body.request(), b)
		// The grant of an owner is never freed by cleanUp, so only closing its own connection withdraws the request.
		// An older node would refuse a whole batch for one zone rule.
		t.mayCombine, t.onAcquire = body.Owner == nil && !hasZoneRule(t.body), onAcquire
		t.onAnswer, t.onTrouble = ticket.noteAnswer, c.admission.noteTrouble
		// A free lock then needs no connection of its own, and its acquire keeps its place until the answer.
		t.triesFirst = ticket.isBusy
		won, err := t.run(ctx)
		if err == nil {
			granted := won.answer.(grant)
			if granted.Warnings != nil {
				c.passOnWarnings(body.Name, *granted.Warnings)
			}
			if deadline := granted.deadline(won.sent); now() < deadline {
				if kept := granted.Fence; len(t.open) > 0 {
					c.cleanUp(t, body, func(l *leftovers) { l.collect(kept) })
				}
				return granted, deadline, nil
			}
		}
		if held := new(Error); errors.As(err, &held) && held.Kind == ErrHeld {
			held.describeHeld(body.Name)
			held.describePeriod()
			if body.due != nil {
				c.passOnWarnings(body.Name, held.warnings)
				c.warnIfMisscheduled(body, held)
			}
		}
		if body.AnyOf != nil {
			describePool(err)
		}
		// The program may exit right after an error, so the call waits a little for the clean-up.
		switch {
		case errors.Is(err, ErrUnavailable):
			c.cleanUp(t, body, func(l *leftovers) { l.collect(0) })
		case err != nil:
			c.await(c.cleanUp(t, body, (*leftovers).search))
		default: // The cluster may count this grant for longer than we may. It would be in the way of the next request.
			c.await(c.cleanUp(t, body, func(l *leftovers) {
				l.release(won, 0)
				l.collect(0)
			}))
			if now() < b.end() {
				continue
			}
			err = &Error{Kind: ErrUnavailable, Message: "no node could decide: " + won.node.address +
				": the answer came after the lock had expired: use a longer TTL"}
		}
		return grant{}, 0, err
	}
}

// leftovers frees the locks that copies of an acquire got, and that no caller knows of.
type leftovers struct {
	tries *tries
	body  acquisition
	busy  sync.WaitGroup
}

// cleanUp hands the tries of an acquire over to a job in the background. The channel is closed when that has ended.
func (c *Client) cleanUp(t *tries, body acquisition, job func(*leftovers)) <-chan struct{} {
	done := make(chan struct{})
	// A lock with an owner is never freed: another call with that owner may have got it too, and count on it.
	if body.Owner != nil {
		t.closeAll()
		close(done)
		return done
	}
	for _, open := range t.open {
		if open.isGreeting() || open.wait > 0 || !open.isConnected.Load() {
			open.close()
		} else {
			// A proxy may pass this copy on even if it is closed. Only its answer shows whether it got a lock.
			time.AfterFunc(open.started+grace-now(), func() { open.cancel(errClosed) })
		}
	}
	go func() {
		defer close(done)
		l := &leftovers{tries: t, body: body}
		job(l)
		l.busy.Wait()
	}()
	return done
}

// await waits for a clean-up, but not for long. The clean-up goes on without the caller then.
func (c *Client) await(done <-chan struct{}) {
	select {
	case <-done:
	case <-time.After(c.nodes.cleanUpTime()):
	}
}

// collect receives the open tries, and releases each grant but the one with the kept fence.
func (l *leftovers) collect(kept uint64) {
	for len(l.tries.open) > 0 {
		l.receive(kept)
	}
}

// search is collect, and also finds a grant whose answer is missing: the same request again gets that grant.
func (l *leftovers) search() {
	// A waiting copy has to be closed first, or it could get the lock after the search.
	for len(l.tries.open) > 0 && (l.tries.isWaiting() || !l.tries.mayHaveTakenEffect()) {
		l.receive(0)
	}
	if c := l.tries.client; l.tries.mayHaveTakenEffect() {
		l.spawn(func() {
			again := c.tries(l.body.request(), c.budget(0))
			again.patience, again.mayCombine = c.nodes.cleanUpTime()/2, l.tries.mayCombine
			won, err := again.run(context.Background())
			<-c.cleanUp(again, l.body, func(l *leftovers) {
				if err == nil {
					l.release(won, 0)
				}
				l.collect(0)
			})
		})
	}
	l.collect(0)
}

func (l *leftovers) receive(kept uint64) {
	ended := <-l.tries.ended
	l.tries.remove(ended)
	l.release(ended, kept)
}

func (l *leftovers) release(x *try, kept uint64) {
	if granted, ok := x.answer.(grant); ok && granted.Fence != kept && !granted.Renewed {
		l.spawn(func() {
			_ = l.tries.client.release(context.Background(), l.body.narrowedTo(granted).Name, granted.Token)
		})
	}
}

func (l *leftovers) spawn(job func()) {
	l.busy.Add(1)
	go func() {
		defer l.busy.Done()
		job()
	}()
}
