package lockstead

import (
	"context"
	"errors"
	"time"
)

// leftovers cancels the copies of an acquire, so that they leave no lock behind that no caller knows of.
type leftovers struct {
	tries          *tries
	body           acquisition
	kept           uint64 // the fence of the grant that the caller gets, or 0
	hasUnusedGrant bool   // a copy was granted too late for the caller
}

// cleanUp takes over the tries of an acquire, and goes on in the background. If a copy may get the lock, it waits for up to
// within, since the program may be about to exit.
func (l *leftovers) cleanUp(within time.Duration) {
	isUrgent := l.needsCancel()
	if !isUrgent && len(l.tries.open) == 0 {
		return
	}
	for _, open := range l.tries.open {
		open.close()
	}
	ctx := l.tries.client.background.context()
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.run(ctx)
	}()
	if isUrgent {
		await(done, within)
	}
}

func (l *leftovers) needsCancel() bool {
	return l.hasUnusedGrant || l.tries.hasPlace || l.tries.mayHaveTakenEffect()
}

// isClean says whether the copies of an acquire need no clean-up after a grant that came in time.
func (t *tries) isClean() bool { return len(t.open) == 0 && !t.hasPlace && !t.unsure }

func (l *leftovers) run(ctx context.Context) {
	defer l.tries.closeAll()
	// A copy may have left just before it was closed.
	for len(l.tries.open) > 0 && !l.needsCancel() {
		ended := <-l.tries.ended
		l.tries.remove(ended)
		_, l.hasUnusedGrant = ended.answer.(grant)
	}
	if !l.needsCancel() {
		return
	}
	c := l.tries.client
	cancel := request{path: cancelPath, body: cancellation{&l.body, l.kept}, decode: decode[cancelled]}
	t := c.tries(cancel, c.budget(0))
	t.mayCombine = true
	t.patience = c.nodes.cleanUpTime() / 2 // A second node is asked while the caller still waits.
	if _, err := t.call(ctx); ctx.Err() == nil && errors.Is(err, ErrUnavailable) {
		c.chores.add(c, cancel)
	}
}
