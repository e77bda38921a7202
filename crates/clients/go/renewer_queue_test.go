package lockstead

import (
	"slices"
	"testing"
	"time"
)

const (
	period = defaultTTL / 4
	tick   = 10 * time.Millisecond
)

// simulation renews the holds of a queue under a clock of its own. Each batch succeeds at once.
type simulation struct {
	renewerQueue
	t  *testing.T
	at time.Duration
}

func newSimulation(t *testing.T) *simulation {
	t.Parallel()
	return &simulation{renewerQueue: newRenewerQueue(), t: t, at: time.Hour}
}

func (s *simulation) take(count int, ttl time.Duration) {
	for range count {
		s.renew(&hold{ttl: ttl})
	}
}

func (s *simulation) renew(h *hold) {
	s.setDeadline(h, s.at+h.ttl)
	s.plan(h, s.at)
	if dueAt := h.links[dueLink].run.at; dueAt > s.at+h.ttl/4 || dueAt < s.at+h.ttl/8 {
		s.t.Fatalf("a hold with a TTL of %v is due after %v", h.ttl, dueAt-s.at)
	}
}

// load is what a simulation has sent.
type load struct {
	renewals, batches int
	peak              int // renewals in half a second
}

// run sends at most batchesMax batches in each tick.
func (s *simulation) run(length time.Duration, batchesMax int) (sent load) {
	var totals []int
	for end := s.at + length; s.at < end; {
		if s.at += tick; s.deadlines.earliest() <= s.at {
			s.t.Fatal("a hold has expired")
		}
		s.advance(s.at)
		for range batchesMax {
			h, _ := s.takeUrgent()
			if h == nil {
				break
			}
			for size := 0; h != nil && size < batchOperationsMax; h, size = s.companion(s.at), size+1 {
				s.renew(h)
				sent.renewals++
			}
			sent.batches++
		}
		totals = append(totals, sent.renewals)
		sent.peak = max(sent.peak, sent.renewals-totals[max(len(totals)-1-int(500*time.Millisecond/tick), 0)])
	}
	return sent
}

// checkSpread expects that so many holds are renewed evenly, in whole batches, and hardly more often than they must be.
func (s *simulation) checkSpread(count int) {
	s.t.Helper()
	const periods = 4
	sent, mean := s.run(periods*period, 1_000), count*500/int(period.Milliseconds())
	if sent.peak > mean*9/4 || sent.renewals > periods*count*104/100 || sent.renewals < sent.batches*batchOperationsMax*9/10 {
		s.t.Errorf("%+v for %d holds, whose mean is %d", sent, count, mean)
	}
}

func TestHoldsThatWereTakenTogetherSpreadOut(t *testing.T) {
	const count = 60_000
	s := newSimulation(t)
	s.take(count, defaultTTL)
	if first := s.run(period, 1_000); first.peak > count/4 {
		t.Errorf("the first renewals are %+v", first)
	}
	s.run(period, 1_000)
	s.checkSpread(count)
}

func TestFewHoldsStayTogether(t *testing.T) {
	s := newSimulation(t)
	s.take(batchOperationsMax, defaultTTL)
	if sent := s.run(4*period, 1_000); sent.batches != 4 || sent.renewals != 4*batchOperationsMax {
		t.Errorf("%+v", sent)
	}
}

func TestBacklogDrainsWithoutRepeatsAndSpreadsAgain(t *testing.T) {
	const count = 60_000
	s := newSimulation(t)
	s.take(count, defaultTTL)
	s.run(period, 1_000)
	s.run(2*period, 0)
	if sent := s.run(count/batchOperationsMax*tick+tick, 1); s.ready.len > 0 || sent.renewals > count+batchOperationsMax {
		t.Errorf("%+v, and %d are left", sent, s.ready.len)
	}
	s.run(2*period, 1_000)
	s.checkSpread(count)
}

func TestShortTTLIsNotStuckBehindABacklog(t *testing.T) {
	s := newSimulation(t)
	s.take(30_000, defaultTTL)
	s.run(period, 0)
	s.take(1, 400*time.Millisecond)
	s.run(period, 1)
}

func TestMostUrgentHoldGoesFirstUnlessItIsStuck(t *testing.T) {
	s := newSimulation(t)
	holds := []*hold{{name: "stuck", failedTurns: 1}, {name: "first"}, {name: "alone"}, {name: "last"}}
	for i, h := range slices.Backward(holds) {
		h.ttl = defaultTTL
		if s.setDeadline(h, s.at+time.Duration(1+i)*time.Second); h.name == "alone" {
			s.retryAlone(h, s.at)
		} else {
			s.retry(h, s.at-time.Duration(i))
		}
	}
	s.advance(s.at)
	for _, want := range []string{"first", "alone", "last", "stuck"} {
		if h, mayBatch := s.takeUrgent(); h.name != want || mayBatch == (want == "alone") {
			t.Fatalf("got %s and %v, want %s", h.name, mayBatch, want)
		}
	}
}

func TestQueueKeepsNothingOfDeletedHolds(t *testing.T) {
	d, s := newDice(), newSimulation(t)
	holds := make([]hold, 50)
	for range 5_000 {
		h := &holds[d.IntN(len(holds))]
		h.ttl = defaultTTL
		if s.at += oneOf(d, 0, 0, time.Second); d.IntN(3) == 0 {
			s.delete(h)
		} else {
			s.renew(h)
		}
		s.advance(s.at)
		earliest, count := Forever, 0
		for i := range holds {
			if holds[i].deadline != 0 {
				earliest, count = min(earliest, holds[i].deadline), count+1
			}
		}
		if s.deadlines.earliest() != earliest || s.deadlines.len != count || s.due.len+s.ready.len != count {
			t.Fatalf("%d holds from %v on, but the queue is %+v", count, earliest, s.renewerQueue)
		}
	}
	for s.deadlines.len > 0 {
		s.delete(s.deadlines.first())
	}
	if *s.calendars.of(defaultTTL) != (calendar{}) || len(s.due.runs)+len(s.dueSoon.runs)+len(s.ready.runs) > 0 {
		t.Errorf("%+v is left", s.renewerQueue)
	}
}
