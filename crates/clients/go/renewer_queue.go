package lockstead

import "time"

// schedule says which holds to renew next. It reads no clock, and the mutex of the renewer guards it.
//
// A hold is in due until its time has come, and then in ready or readyAlone until a request has room for it. Those are
// ordered by deadline, so that a backlog delays the holds that can best afford it.
type schedule struct {
	deadlines  queue // all holds
	due        queue
	dueSoon    queue // those of due that may go in a batch, by the time from which they may
	ready      queue
	readyAlone queue
	calendars  calendars
}

func newSchedule() schedule {
	due := queue{link: dueLink}
	return schedule{deadlines: queue{link: deadlineLink}, due: due, dueSoon: queue{link: dueSoonLink}, ready: due, readyAlone: due}
}

// setDeadline adds a hold, or gives it another deadline.
func (s *schedule) setDeadline(h *hold, deadline time.Duration) {
	if !h.isLinked(deadlineLink) {
		s.calendars.of(h.ttl).count(h.ttl, 1)
	}
	h.deadline = deadline
	s.deadlines.set(h, deadline)
}

func (s *schedule) delete(h *hold) {
	if h.isLinked(deadlineLink) {
		s.calendars.of(h.ttl).count(h.ttl, -1)
	}
	h.deadline = 0
	h.unlink(deadlineLink)
	h.unplan()
}

// plan sets the next renewal. It is due when a quarter of the TTL is over, or up to an eighth earlier if that time is
// crowded, but not before notBefore. It may join a batch a little earlier still, so that locks that were taken at different
// times get into step.
func (s *schedule) plan(h *hold, notBefore time.Duration) {
	h.unplan()
	var dueAt time.Duration
	dueAt, h.slot = s.calendars.of(h.ttl).book(h.ttl, max(h.renewAt()-h.ttl/8, notBefore), max(h.renewAt(), notBefore))
	s.due.set(h, dueAt)
	s.dueSoon.set(h, dueAt-h.ttl/32)
}

// retry plans another try, which may go in a batch.
func (s *schedule) retry(h *hold, at time.Duration) {
	s.retryAlone(h, at)
	s.dueSoon.set(h, at)
}

func (s *schedule) retryAlone(h *hold, at time.Duration) {
	h.unplan()
	s.due.set(h, at)
}

// unplan takes a hold out of all queues but deadlines.
func (h *hold) unplan() {
	h.unlink(dueLink)
	h.unlink(dueSoonLink)
	if h.slot != nil {
		*h.slot--
		h.slot = nil
	}
}

// advance makes the holds ready that are due at this moment.
func (s *schedule) advance(at time.Duration) {
	for s.due.earliest() <= at {
		h, ready := s.due.first(), &s.readyAlone
		if h.isLinked(dueSoonLink) {
			ready = &s.ready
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
func (s *schedule) takeUrgent() (h *hold, mayBatch bool) {
	switch {
	case s.readyAlone.earliest() < s.ready.earliest():
		h = s.readyAlone.first()
	case s.ready.len > 0:
		h, mayBatch = s.ready.first(), true
	default:
		return nil, false
	}
	h.unplan()
	return h, mayBatch
}

// companion returns the next hold that may join a batch at this moment, or nil.
func (s *schedule) companion(at time.Duration) *hold {
	if s.ready.len > 0 {
		return s.ready.first()
	} else if s.dueSoon.earliest() <= at {
		return s.dueSoon.first()
	}
	return nil
}
