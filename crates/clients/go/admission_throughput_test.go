package lockstead

import (
	"errors"
	"testing"
	"time"
)

// move answers each millisecond, under a limit that is multiplied by growth each time.
func move(measured *throughput, from, until time.Duration, growth float64) {
	for at, limit := from, 64.0; at <= until; at, limit = at+time.Millisecond, limit*growth {
		measured.noteAnswer(at+time.Hour, limit)
	}
}

func TestACallerIsHopelessOnlyBehindMoreThanASteadyThroughputServes(t *testing.T) {
	var steady, growing, paused throughput
	move(&steady, 0, 2*time.Second, 1)
	if steady.isHopeless(3_900, 4*time.Second) || !steady.isHopeless(4_100, 4*time.Second) {
		t.Error("steady:", steady)
	}
	move(&growing, 0, 3*time.Second, 1.001)
	move(&paused, 0, 100*time.Millisecond, 1)
	move(&paused, 4*time.Second, 4_400*time.Millisecond, 1)
	if growing.isHopeless(1e6, time.Second) || paused.isHopeless(1e6, time.Second) {
		t.Error(growing, paused)
	}
}

func TestAHopelessCallerIsTurnedAwayLongBeforeItsDeadline(t *testing.T) {
	a := &admission{throughput: throughput{isKnown: true}}
	a.queue.PushBack(make(chan struct{}))
	if _, err := a.enter(t.Context(), budget{start: now(), timeout: time.Hour}); !errors.Is(err, ErrUnavailable) {
		t.Error(err)
	}
}
