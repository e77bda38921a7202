package lockstead

import "time"

// renewerQueue says which holds to renew next. It reads no clock, and the mutex of the renewer guards it.
//
// A hold is in due until its time has come, and then in ready or readyAlone until a request has room for it. Those are
// ordered by deadline, so that a backlog delays the holds that can best afford it.
type renewerQueue struct {
	deadlines  holdHeap // all holds
	due        holdHeap
	dueSoon    holdHeap // those of due that may go in a batch, by the time from which they may
	ready      holdHeap
	readyAlone holdHeap
	calendars  calendars
}

func newRenewerQueue() renewerQueue {
	due := holdHeap{link: dueLink}
	return renewerQueue{deadlines: holdHeap{link: deadlineLink}, dueSoon: holdHeap{link: dueSoonLink},
		due: due, ready: due, readyAlone: due}
}

// setDeadline adds a hold, or gives it another deadline.
func (q *renewerQueue) setDeadline(h *hold, deadline time.Duration) {
	if !h.isLinked(deadlineLink) {
		q.calendars.of(h.ttl).count(h.ttl, 1)
	}
	h.deadline = deadline
	q.deadlines.set(h, deadline)
}

func (q *renewerQueue) delete(h *hold) {
	if h.isLinked(deadlineLink) {
		q.calendars.of(h.ttl).count(h.ttl, -1)
	}
	h.deadline = 0
	h.unlink(deadlineLink)
	h.unplan()
}

// plan sets the next renewal. It is due when a quarter of the TTL is over, or up to an eighth earlier if that time is
// crowded, but not before notBefore. It may join a batch a little earlier still, so that locks that were taken at different
// times get into step.
func (q *renewerQueue) plan(h *hold, notBefore time.Duration) {
	h.unplan()
	var dueAt time.Duration
	dueAt, h.slot = q.calendars.of(h.ttl).book(h.ttl, max(h.renewAt()-h.ttl/8, notBefore), max(h.renewAt(), notBefore))
	q.due.set(h, dueAt)
	q.dueSoon.set(h, dueAt-h.ttl/32)
}

// retry plans another try, which may go in a batch.
func (q *renewerQueue) retry(h *hold, at time.Duration) {
	q.retryAlone(h, at)
	q.dueSoon.set(h, at)
}

func (q *renewerQueue) retryAlone(h *hold, at time.Duration) {
	h.unplan()
	q.due.set(h, at)
}

// unplan takes a hold out of all heaps but deadlines.
func (h *hold) unplan() {
	h.unlink(dueLink)
	h.unlink(dueSoonLink)
	if h.slot != nil {
		*h.slot--
		h.slot = nil
	}
}

// advance makes the holds ready that are due at this moment.
func (q *renewerQueue) advance(at time.Duration) {
	for q.due.earliest() <= at {
		h, ready := q.due.first(), &q.readyAlone
		if h.isLinked(dueSoonLink) {
			ready = &q.ready
		}
		h.unplan()
		if h.failedTurns == 0 {
			ready.set(h, h.deadline)
		} else { // It counts as having just become due, so that stuck renewals make room for others.
			ready.set(h, max(h.deadline, at+h.ttl/4*3))
		}
	}
}

// takeUrgent takes the most urgent hold that is ready, or returns nil.
func (q *renewerQueue) takeUrgent() (h *hold, mayBatch bool) {
	switch {
	case q.readyAlone.earliest() < q.ready.earliest():
		h = q.readyAlone.first()
	case q.ready.len > 0:
		h, mayBatch = q.ready.first(), true
	default:
		return nil, false
	}
	h.unplan()
	return h, mayBatch
}

// companion returns the next hold that may join a batch at this moment, or nil.
func (q *renewerQueue) companion(at time.Duration) *hold {
	if q.ready.len > 0 {
		return q.ready.first()
	} else if q.dueSoon.earliest() <= at {
		return q.dueSoon.first()
	}
	return nil
}
