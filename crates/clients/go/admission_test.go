package lockstead

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// fleet runs clients that always have callers, against a cluster that decides one acquire after the other. It returns the
// share of the capacity that was used, and the longest time of an answer, both in the last third of 90 s.
func fleet(clients int, roundTrip func(at time.Duration) time.Duration) (used float64, longest time.Duration) {
	const perAcquire, length = 250 * time.Microsecond, 90 * time.Second
	type acquire struct {
		client      int
		began, ends time.Duration
	}
	limits, taken := slices.Repeat([]admissionLimit{{size: limitFirst}}, clients), make([]int, clients)
	var underWay []acquire
	var freeAt time.Duration
	fill := func(client int, at time.Duration) {
		for ; taken[client] < int(limits[client].size); taken[client]++ {
			freeAt = max(freeAt, at) + perAcquire
			underWay = append(underWay, acquire{client, at, freeAt + roundTrip(at)})
		}
	}
	for client := range clients {
		fill(client, 0)
	}
	for a := underWay[0]; a.ends < length; a = underWay[0] {
		underWay = underWay[1:]
		limits[a.client].noteAnswer(a.began, a.ends, true)
		taken[a.client]--
		fill(a.client, a.ends)
		if a.ends > length*2/3 {
			used, longest = used+3*float64(perAcquire)/float64(length), max(longest, a.ends-a.began)
		}
	}
	return used, longest
}

func TestLimitFillsTheClusterAndCausesNoCopies(t *testing.T) {
	near := func(time.Duration) time.Duration { return time.Millisecond }
	far := func(time.Duration) time.Duration { return 160 * time.Millisecond }
	movesAway := func(at time.Duration) time.Duration { return min(1+at/(40*time.Second)*159, 160) * time.Millisecond }
	for name, roundTrip := range map[string]func(time.Duration) time.Duration{"near": near, "far": far, "moves": movesAway} {
		for _, clients := range []int{1, 32} {
			if used, longest := fleet(clients, roundTrip); used < 0.9 || longest >= time.Second {
				t.Errorf("%s: %d clients use %.2f of the cluster, and an answer takes %v", name, clients, used, longest)
			}
		}
	}
}

func TestOnePauseHalvesTheLimitOnceAndAQuietClientGetsItBack(t *testing.T) {
	l := admissionLimit{size: limitFirst}
	l.noteAnswer(0, time.Millisecond, false)
	for range limitFirst {
		l.noteAnswer(time.Second, 5*time.Second, true)
	}
	if l.size != limitFirst/2 {
		t.Error("after the pause:", l.size)
	}
	for range 1_000 {
		l.noteAnswer(5*time.Second, 5*time.Second+time.Millisecond, false)
	}
	if l.size != limitFirst {
		t.Error("later:", l.size)
	}
}

func TestASlowDiskIsNoOverload(t *testing.T) {
	l, ttl, left := admissionLimit{size: limitFirst}, int64(30_000), int64(29_700)
	l.noteAnswer(0, time.Millisecond, false)
	l.noteGrant(lease{TTL: &ttl, ExpiresIn: &left})
	l.noteAnswer(time.Second, 1_950*time.Millisecond, true)
	if l.size <= limitFirst {
		t.Error("after three commits:", l.size)
	}
	left = 20_000
	l.noteGrant(lease{TTL: &ttl, ExpiresIn: &left})
	if l.noteAnswer(2*time.Second, 4*time.Second, true); l.size >= limitFirst {
		t.Error("after an old grant:", l.size)
	}
}

func TestALongerRouteIsNoOverload(t *testing.T) {
	l := admissionLimit{size: limitFirst}
	l.noteAnswer(0, time.Millisecond, false)
	l.noteAnswer(time.Second, 1_300*time.Millisecond, false)
	if l.size != limitFirst {
		t.Error(l.size)
	}
}

func TestCallersGetPlacesInOrderAndOneThatLeavesTakesNone(t *testing.T) {
	a, long := &admission{limit: admissionLimit{size: 1}}, budget{start: now(), timeout: time.Hour}
	first, _ := a.enter(t.Context(), long)
	cancelled, cancel := context.WithCancel(t.Context())
	order := make(chan int, 3)
	for i, ctx := range []context.Context{t.Context(), cancelled, t.Context()} {
		go func() {
			admitted, err := a.enter(ctx, long)
			if order <- i; err == nil {
				admitted.beginWait()
			}
		}()
		for queued := 0; queued <= i; time.Sleep(time.Millisecond) {
			a.mu.Lock()
			queued = a.queue.Len()
			a.mu.Unlock()
		}
	}
	cancel()
	seen := []int{<-order}
	first.beginWait()
	if seen = append(seen, <-order, <-order); !slices.Equal(seen, []int{1, 0, 2}) {
		t.Error(seen)
	}
}

func TestQueuedCallerLeavesBeforeItsDeadlineAndLearnsOfTheTrouble(t *testing.T) {
	for timeout, expected := range map[time.Duration]time.Duration{0: time.Second, time.Minute: 59 * time.Second} {
		if left := stayByBudget(budget{start: now(), timeout: timeout}); left > expected || left < expected/2 {
			t.Errorf("with a timeout of %v it queues for %v", timeout, left)
		}
	}
	a := new(admission)
	a.noteTrouble("a node: connection refused")
	_, err := a.enter(t.Context(), budget{start: now()})
	if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "connection refused") {
		t.Error(err)
	}
}

func TestALongLinkGetsMoreRequestsOnlyWithoutLoad(t *testing.T) {
	for _, example := range []struct {
		quickest, last time.Duration
		underWay, want int
	}{
		{time.Millisecond, time.Millisecond, 16, requestsMax},
		{time.Minute, time.Minute, 16, farRequestsMax},
		{time.Minute, time.Minute, farTriesMax + 1, requestsMax},
		{time.Minute, 4 * time.Minute, 16, requestsMax},
	} {
		c := new(Client)
		c.admission.limit.quickest = example.quickest
		answered := admittedAcquire{admission: &c.admission, hasPlace: true, began: now() - example.last}
		answered.noteAnswer(nil)
		if got := c.requestsAllowed(&lane{underWay: example.underWay}, true); got != example.want {
			t.Errorf("%v: %d requests", example, got)
		}
	}
}
