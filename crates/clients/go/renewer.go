package lockstead

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const (
	renewalsAtOnceMax = 32
	// warningGap is the shortest time between two warnings about failing renewals, however many locks there are.
	warningGap = 10 * time.Second
)

// renewer renews all locks of a client, and ends those that have expired. It has one goroutine while there are locks,
// and one more for each renewal or batch in flight. The first one never waits for the network, so a loss is signalled
// on time.
type renewer struct {
	client *Client
	wake   chan struct{} // with room for one signal

	mu        sync.Mutex
	isRunning bool
	deadlines queue // all holds
	due       queue // the holds that have no renewal in flight
	dueSoon   queue // those of them that may go in a batch, by the time from which they may
	inFlight  int
	trouble   string // of any renewal since the last success
	warnedAt  time.Duration
}

// hold is the state of a [Lock]. The renewer refers only to this, so that a forgotten Lock can be garbage-collected.
type hold struct {
	client      *Client
	name, token string
	also        []string // the further names
	claim       claim
	tenure      *tenure // set by the registry
	outer       *hold   // the one in whose context it was taken, or nil
	isExclusive bool
	isScheduled bool
	fence       uint64
	ttl         time.Duration // that the caller has asked for
	delay       time.Duration
	granted     time.Duration // on the clock of now
	ctx         context.Context
	end         context.CancelCauseFunc // ends ctx

	isTTLRefused atomic.Bool // The cluster has lowered its longest TTL since the grant.

	// The mutex of the renewer guards the rest.
	deadline     time.Duration      // on the clock of now; 0 when the lock is over
	stopRenewal  context.CancelFunc // of the renewal in flight, or nil
	inBatches    context.Context    // of its batches since the last success, or nil
	leaveBatches context.CancelFunc // ends inBatches
	failedNode   *node              // where the latest of them has failed, or nil
	trouble      string             // of its renewals since the last success
	failedTurns  int                // since the last success
	lostReason   LostReason
	lostError    *Error
}

func (h *hold) isHeld() bool {
	validFor, _ := h.client.renewer.state(h)
	return validFor > 0
}

// patience is after how much silence another node is asked.
func (h *hold) patience() time.Duration { return max(min(time.Second, h.ttl/8), 10*time.Millisecond) }

// renewAt is when a quarter of the TTL is over. It needs the mutex of the renewer.
func (h *hold) renewAt() time.Duration { return h.deadline - h.ttl/4*3 }

func (h *hold) renewal() request {
	body := byToken{name: h.name, token: h.token}
	if !h.isTTLRefused.Load() { // The lock's own TTL may be that of another holder of the token, or of a keep.
		body.ttlMS = milliseconds(h.ttl)
	}
	return renewRequest(body)
}

// whileHeld returns the tries of a holder's request, which go on for the given time whatever answers.
func (h *hold) whileHeld(r request, within time.Duration) *tries {
	t := h.client.tries(r, budget{start: now(), timeout: within})
	t.patience, t.hasLock = h.patience(), true
	return t
}

func renewRequest(body byToken) request {
	return request{path: renewPath, body: body, decode: decodeLease}
}

// add renews a hold from now on.
func (r *renewer) add(h *hold, deadline time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prolong(h, deadline, 0)
	if !r.isRunning {
		r.isRunning = true
		go r.run()
	}
	r.signal()
}

// remove ends a hold for this program, and returns for how long it was still valid. It fails if the lock was lost.
func (r *renewer) remove(h *hold) (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	validFor := r.check(h)
	if h.lostError != nil {
		return 0, h.lostError
	}
	r.drop(h, nil)
	return validFor, nil
}

// state returns for how long a hold is valid, and why it was lost.
func (r *renewer) state(h *hold) (time.Duration, LostReason) {
	r.mu.Lock()
	defer r.mu.Unlock()
	validFor := r.check(h)
	return validFor, h.lostReason
}

// noteRefusal takes in the result of the last request for a removed hold. It returns an error if the lock was lost.
func (r *renewer) noteRefusal(h *hold, err error) error {
	reason := lostReasonOf(err)
	if reason == "" {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lose(h, reason)
	return h.lostError
}

// noteLoss records that a removed hold was lost, with an error of the caller's.
func (r *renewer) noteLoss(h *hold, reason LostReason, lost *Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loseWith(h, reason, lost)
}

// noteBareRelease loses a hold whose token this process is about to release.
func (r *renewer) noteBareRelease(h *hold) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.check(h) > 0 {
		r.lose(h, LostNotHolder)
	}
}

func (r *renewer) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wakeAt, goesOn := r.step()
		if !goesOn {
			return
		}
		// Timers stand still while the machine is suspended, so look at the clock once a second.
		timer.Reset(min(wakeAt-now(), time.Second))
		select {
		case <-timer.C:
		case <-r.wake:
		}
	}
}

// step does what is due. It returns when to call it again, or false if no lock is left.
func (r *renewer) step() (wakeAt time.Duration, goesOn bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.deadlines.earliest() <= now() {
		r.lose(r.deadlines.take(), LostExpired)
	}
	for ; r.inFlight < renewalsAtOnceMax && r.due.earliest() <= now(); r.inFlight++ {
		h := r.due.take()
		if b := r.takeBatch(h); b != nil {
			go r.renewTogether(b)
			continue
		}
		var ctx context.Context
		ctx, h.stopRenewal = context.WithCancel(context.Background())
		go r.renew(ctx, h, grace<<min(h.failedTurns, 2), h.failedNode)
	}
	wakeAt = r.deadlines.earliest()
	if r.inFlight < renewalsAtOnceMax {
		wakeAt = min(wakeAt, r.due.earliest())
	}
	r.isRunning = r.deadlines.Len() > 0
	return wakeAt, r.isRunning
}

// renew renews one hold. After its turn the hold goes to the back of the queue, so that stuck renewals make room for
// others. The next turn is longer, in case the link is only slow. failedNode, if any, is asked last.
func (r *renewer) renew(ctx context.Context, h *hold, turn time.Duration, failedNode *node) {
	t := h.whileHeld(h.renewal(), turn)
	if failedNode != nil {
		t.visit(failedNode).startedAt = t.start
	}
	t.onTrouble = func(report string) { r.noteTrouble(h, report, now()-t.start >= t.patience) }
	won, err := t.call(ctx)
	var refused *Error
	if errors.As(err, &refused) && refused.Kind != ErrUnavailable && lostReasonOf(err) == "" {
		if refused.Code == "invalid_ttl" {
			h.isTTLRefused.Store(true)
		}
		r.noteTrouble(h, refused.Message, true)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.signal()
	r.inFlight--
	h.stopRenewal()
	h.stopRenewal = nil
	switch {
	case r.check(h) == 0: // A lock that was lost stays lost, since somebody may have been told.
	case err == nil:
		r.noteRenewal(h, &won.exchange)
	case errors.Is(err, context.Canceled): // A slow batch has renewed it.
		r.prolong(h, 0, 0)
	case lostReasonOf(err) != "":
		r.lose(h, lostReasonOf(err))
	default:
		h.failedTurns++
		r.due.set(h, max(now(), t.start+h.patience()))
	}
}

// noteTrouble remembers why a renewal has not succeeded yet. A quick failover to another node is not serious.
func (r *renewer) noteTrouble(h *hold, trouble string, isSerious bool) {
	r.mu.Lock()
	h.trouble, r.trouble = trouble, trouble
	warns := isSerious && !isWithin(r.warnedAt, warningGap)
	if warns {
		r.warnedAt = now()
	}
	locks := r.deadlines.Len()
	r.mu.Unlock()
	if warns {
		r.client.logger.Warn("renewals are failing", "lock", h.name, "locks_held", locks, "trouble", trouble)
	}
}

// The methods below need the mutex.

// noteRenewal takes in a success.
func (r *renewer) noteRenewal(h *hold, won *exchange) {
	h.trouble, r.trouble, h.failedTurns, h.failedNode = "", "", 0, nil
	h.stopRequests()
	r.prolong(h, won.answer.(lease).deadline(won.sent), won.sent+h.patience())
}

// stopRequests gives up what is in flight for a hold.
func (h *hold) stopRequests() {
	if h.stopRenewal != nil {
		h.stopRenewal()
	}
	if h.inBatches != nil {
		h.leaveBatches()
		h.inBatches = nil
	}
}

// prolong sets a later deadline. The next renewal is due when a quarter of the TTL is over, but not before notBefore.
// It may join a batch a little earlier, so that locks that were taken at different times get into step.
func (r *renewer) prolong(h *hold, deadline, notBefore time.Duration) {
	h.deadline = max(h.deadline, deadline)
	r.deadlines.set(h, h.deadline)
	if h.stopRenewal == nil { // Otherwise the end of that renewal sets the next one.
		dueAt := max(h.renewAt(), notBefore)
		r.due.set(h, dueAt)
		r.dueSoon.set(h, dueAt-h.ttl/32)
	}
}

// check returns for how long a hold is valid. It notices an expiry even before the goroutine of the renewer does.
func (r *renewer) check(h *hold) time.Duration {
	left := h.deadline - now()
	if h.deadline != 0 && left <= 0 {
		r.lose(h, LostExpired)
	}
	return max(left, 0)
}

func (r *renewer) lose(h *hold, reason LostReason) {
	r.loseWith(h, reason, lostError(reason, cmp.Or(h.trouble, r.trouble)))
}

func (r *renewer) loseWith(h *hold, reason LostReason, lost *Error) {
	h.lostReason, h.lostError = reason, lost
	r.drop(h, h.lostError)
	go processRegistry.forget(h) // Its mutex can't be taken after ours.
	// A handler may block, or call this client.
	go r.client.logger.Warn("a lock was lost", "lock", h.name, "fence", h.fence, "reason", string(reason),
		"error", h.lostError.Message)
}

func (r *renewer) drop(h *hold, cause error) {
	h.deadline = 0
	h.end(cause)
	h.stopRequests()
	r.deadlines.remove(h)
	r.due.remove(h)
	r.dueSoon.remove(h)
	r.signal()
}

func (r *renewer) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}
