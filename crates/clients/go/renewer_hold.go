package lockstead

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// hold is the state of a [Lock]. The renewer refers only to this, so that a forgotten Lock can be garbage-collected.
type hold struct {
	client      *Client
	name, token string
	also        []string // the further names
	claim       claim
	entry       *tokenEntry // set by the registry
	outer       *hold       // the one in whose context it was taken, or nil
	isExclusive bool
	isScheduled bool
	isBlock     bool // It lasts until the work of Run or the like returns.
	fence       uint64
	ttl         time.Duration // that the caller has asked for
	delay       time.Duration
	granted     time.Duration // on the clock of now
	ctx         context.Context
	end         context.CancelCauseFunc // ends ctx

	isTTLRefused atomic.Bool // The cluster has lowered its longest TTL since the grant.

	// The mutex of the renewer guards the rest.
	deadline    time.Duration      // on the clock of now; 0 when the lock is over
	stopRenewal context.CancelFunc // of the renewal in flight, or nil
	successes   uint64             // of its renewals
	failedNode  *node              // where its latest batch has failed since the last success, or nil
	trouble     string             // of its renewals since the last success
	failedTurns int                // since the last success
	lostReason  LostReason
	lostError   *Error
	links       [linkCount]link
	slot        *int32 // of a calendar, which counts its next renewal; or nil
}

func (h *hold) isHeld() bool {
	validFor, _ := h.client.renewer.state(h)
	return validFor > 0
}

// hedgeDelay is how long a request may go unanswered before a copy is sent to another node.
func (h *hold) hedgeDelay() time.Duration { return max(min(time.Second, h.ttl/8), 10*time.Millisecond) }

// renewAt is when a quarter of the TTL is over. It needs the mutex of the renewer.
func (h *hold) renewAt() time.Duration { return h.deadline - h.ttl/4*3 }

func (h *hold) renewalBody() byToken {
	body := byToken{name: h.name, token: h.token}
	if !h.isTTLRefused.Load() { // The lock's own TTL may be that of another holder of the token, or of a keep.
		body.ttlMS = milliseconds(h.ttl)
	}
	return body
}

// whileHeld returns the retry loop of a holder's request, which goes on for the given time whatever answers.
func (h *hold) whileHeld(r request, within time.Duration) *retryLoop {
	loop := h.client.newRetryLoop(r, budget{start: now(), timeout: within})
	loop.hedgeDelay, loop.hasLock = h.hedgeDelay(), true
	return loop
}

// lostReasonOf says whether the error of a renewal means that the lock is lost.
func lostReasonOf(err error) LostReason {
	var refused *Error
	if errors.Is(err, ErrNotHolder) {
		return LostNotHolder
	} else if errors.As(err, &refused) && refused.Code == "wrong_cluster" {
		return LostWrongCluster
	}
	return ""
}

func lostError(reason LostReason, trouble string) *Error {
	why := map[LostReason]string{
		LostExpired:      "it expired, because no renewal succeeded in time" + ifAny(" (%s)", trouble),
		LostNotHolder:    "this program has released its token",
		LostWrongCluster: "an endpoint now leads to another cluster",
	}
	return lostBecause(why[reason])
}

func lostBecause(why string) *Error {
	return &Error{Kind: ErrNotHolder, Code: "not_holder", Message: "the lock was lost, and somebody else may have it: " + why}
}
