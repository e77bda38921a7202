package lockstead

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"time"
)

const defaultTTL = 30 * time.Second

// Lock is a lock that is held, and renewed in the background until [Lock.Release].
type Lock struct {
	Name  string // the first one, if there are several: see [Lock.Names]. Of a pool, it is the one that you got.
	Fence uint64 // It rises with every grant. Send it with every write.
	Token string // a secret

	Period     time.Time // with a schedule: when the period of this run began
	NextPeriod time.Time // with a schedule: when the next one begins

	hold  *hold
	ended atomic.Bool // by Release, Keep, Done or Fail
}

// LostReason says why a lock was lost. It is empty if the lock wasn't lost.
type LostReason string

const (
	// LostExpired means that no renewal succeeded in time.
	LostExpired LostReason = "expired"
	// LostNotHolder means that the cluster says so: the lock was broken, or somebody else has released it.
	LostNotHolder LostReason = "not_holder"
	// LostWrongCluster means that an endpoint now leads to another cluster, as it does after a restore.
	LostWrongCluster LostReason = "wrong_cluster"
)

func (c *Client) lock(ctx context.Context, body *acquisition, b budget) (*Lock, error) {
	inFlight := processRegistry.beginAcquire(c, body)
	defer processRegistry.endAcquire(inFlight)
	for {
		granted, deadline, err := c.acquire(ctx, body, b)
		if err != nil {
			return nil, err
		}
		h := c.newHold(ctx, body, granted)
		if !processRegistry.add(inFlight, h, deadline) {
			h.end(nil)
			continue
		}
		l := &Lock{Name: h.name, Fence: granted.Fence, Token: granted.Token, hold: h}
		l.Period, l.NextPeriod = granted.Period, granted.NextPeriod
		runtime.AddCleanup(l, warnIfHeld, h)
		return l, nil
	}
}

func (c *Client) newHold(ctx context.Context, asked *acquisition, granted *grant) *hold {
	body := asked.narrowedTo(*granted)
	h := &hold{client: c, name: body.Name, token: granted.Token, fence: granted.Fence, granted: now()}
	h.also, h.isExclusive = body.Also, body.Mode == "" && body.Limit == 0
	h.isScheduled = body.job != nil
	h.isBlock = body.purpose == forBlock
	// The grant of an owner may have the longer TTL of an earlier acquire.
	h.ttl = time.Duration(min(*granted.TTL, cmp.Or(body.TTL, defaultTTL.Milliseconds()))) * time.Millisecond
	h.delay = time.Duration(body.Delay) * time.Millisecond
	h.claim, h.outer = body.claim(), innermostHold(ctx)
	h.ctx, h.end = context.WithCancelCause(context.WithValue(ctx, holdKey{}, h))
	return h
}

// warnIfHeld runs when a Lock was garbage-collected. The renewals go on, since the program may count on them.
func warnIfHeld(h *hold) {
	if h.isHeld() {
		h.client.logLater(slog.LevelWarn, "a Lock was garbage-collected while it was held: it is renewed until the program "+
			"ends, so call Release", "lock", h.name, "fence", h.fence)
	}
}

// Names returns all locks that were taken together: Name, and then Terms.Also.
func (l *Lock) Names() []string {
	if l.hold == nil {
		return []string{l.Name}
	}
	return slices.Concat([]string{l.hold.name}, l.hold.also)
}

// Context is for the work: it is cancelled when the lock is lost. It is also cancelled by [Lock.Release], and with the
// context that [Client.Lock] was called with; the lock is still held then, so that the work can end in peace.
//
// After a loss, [context.Cause] returns an [ErrNotHolder] that says why.
func (l *Lock) Context() context.Context {
	if l.hold == nil {
		return nil
	}
	return l.hold.ctx
}

// Held says whether the lock is surely held at this moment. Once it isn't, it never is again.
func (l *Lock) Held() bool { return l.ValidFor() > 0 }

// ValidFor is how long the lock is surely held if no further renewal succeeds.
func (l *Lock) ValidFor() time.Duration {
	validFor, _ := l.state()
	return validFor
}

// LostReason says why the lock was lost. It is empty while the lock is held, and after it was released or kept.
func (l *Lock) LostReason() LostReason {
	_, reason := l.state()
	return reason
}

func (l *Lock) state() (time.Duration, LostReason) {
	if l.hold == nil { // a literal, as in a test
		return 0, ""
	}
	return l.hold.client.renewer.state(l.hold)
}

// Release frees the lock. If the lock was lost before, the error is [ErrNotHolder], and the work may have overlapped with
// that of the next holder. It does nothing after the first Release or [Lock.Keep].
//
// If no node answers, or the lock was lost for that reason, the client goes on trying in the background. With an owner, or
// if a lock with a delay was lost, it leaves the lock to expire.
//
// With an owner, other Locks of this process may have the same token. Only the last of them frees the lock, and not while
// one of them has kept it.
//
// For a scheduled job it records neither a success nor a failure: see [Lock.Done] and [Lock.Fail].
func (l *Lock) Release() error {
	return l.release("", func(time.Duration) error {
		return l.hold.explainLoss(l.hold.client.release(context.Background(), l.hold.name, l.hold.token))
	})
}

// Keep is for work that is to be done once in a certain time. Call it when the work has succeeded: nobody gets the lock
// until length has passed since you got it. Keep does so even if the context has ended. [Client.RunOnce] is safer: it
// checks the length before the work, and doesn't keep work that was interrupted.
//
// After an error the work may be done again before. It is [ErrNotHolder] if the lock was lost, [ErrUnavailable] if no node
// answered, and [ErrRefused] if the cluster grants no lock for so long. Then the lock is kept for as long as it allows.
//
// Only an exclusive lock without a schedule can be kept. For any other the error is [ErrRefused], and you still have to
// release it.
func (l *Lock) Keep(length time.Duration) error {
	return l.keepOr(l.Release, length)
}

// keepOr is Keep. It calls release if there is nothing to keep.
func (l *Lock) keepOr(release func() error, length time.Duration) error {
	h := l.hold
	if length > 0 && !l.ended.Load() {
		if !h.isExclusive {
			return notExclusiveError("keep")
		} else if h.isScheduled {
			return notWithScheduleError("keep")
		}
	}
	if length <= 0 || l.ended.Load() || length-(now()-h.granted) < keptMin {
		return release()
	}
	return l.end(func() error {
		validFor, err := processRegistry.keep(h, h.granted+min(length, Forever-h.granted))
		if err != nil {
			return err
		}
		return h.explainLoss(h.keep(length, validFor))
	})
}

// release stops the renewals, and calls send if the lock is to be freed now. That sends the given result of a job.
func (l *Lock) release(result string, send func(validFor time.Duration) error) error {
	return l.end(func() error {
		err := processRegistry.release(l.hold, send)
		if err != nil {
			l.hold.releaseLater(result, err)
		}
		return err
	})
}

// releaseLater frees a lock that the cluster may still count after its release has failed, or after it was lost. No lock
// expires during an outage, so it would be in everybody's way for a whole TTL afterwards.
func (h *hold) releaseLater(result string, err error) {
	switch _, lost := h.client.renewer.state(h); {
	case h.claim.owner != "": // Another program may have the token by then.
		return
	case lost == LostExpired && h.delay == 0: // A release would skip the delay.
		if h.isScheduled {
			result = "failed" // as its expiry would record
		}
	case lost != "" || !errors.Is(err, ErrUnavailable):
		return
	}
	h.client.cleanupQueue.add(h.client, h.releaseWith(result))
}

// end calls how, unless the lock has ended already.
func (l *Lock) end(how func() error) error {
	defer runtime.KeepAlive(l) // It is not forgotten.
	if l.ended.Swap(true) {
		return nil
	}
	return how()
}

// explainLoss takes the error of the last request. If it means that the lock was lost, it records that and says why.
func (h *hold) explainLoss(err error) error {
	if lost := h.client.renewer.noteRefusal(h, err); errors.Is(err, ErrNotHolder) {
		return lost
	}
	return err
}
