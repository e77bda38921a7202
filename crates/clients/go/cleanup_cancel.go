package lockstead

// The cancel after an acquire, which is sent from here. If no node answers it, the cleanup queue repeats it.

import (
	"context"
	"errors"
	"time"
)

// cleanupCancel cancels the copies of an acquire, so that they leave no lock behind that no caller knows of.
type cleanupCancel struct {
	loop           *retryLoop
	body           acquisition
	kept           uint64 // the fence of the grant that the caller gets, or 0
	hasUnusedGrant bool   // a copy was granted too late for the caller
}

// cleanUp takes over the tries of an acquire, and goes on in the background. If a copy may get the lock, it waits for up to
// within, since the program may be about to exit.
func (cc *cleanupCancel) cleanUp(within time.Duration) {
	isUrgent := cc.needsCancel()
	if !isUrgent && len(cc.loop.open) == 0 {
		return
	}
	for _, open := range cc.loop.open {
		open.close()
	}
	ctx := cc.loop.client.background.context()
	done := make(chan struct{})
	go func() {
		defer close(done)
		cc.run(ctx)
	}()
	if isUrgent {
		await(done, within)
	}
}

func (cc *cleanupCancel) needsCancel() bool {
	return cc.hasUnusedGrant || cc.loop.hasPlace || cc.loop.mayHaveTakenEffect()
}

// isClean says whether the copies of an acquire need no clean-up after a grant that came in time.
func (l *retryLoop) isClean() bool { return len(l.open) == 0 && !l.hasPlace && !l.unsure }

func (cc *cleanupCancel) run(ctx context.Context) {
	defer cc.loop.closeAll()
	// A copy may have left just before it was closed.
	for len(cc.loop.open) > 0 && !cc.needsCancel() {
		ended := <-cc.loop.ended
		cc.loop.remove(ended)
		_, cc.hasUnusedGrant = ended.answer.(grant)
	}
	if !cc.needsCancel() {
		return
	}
	c := cc.loop.client
	cancel := request{path: cancelPath, body: cancellation{&cc.body, cc.kept}, decode: decode[cancelled]}
	loop := c.newRetryLoop(cancel, c.budget(0))
	loop.mayCombine = true
	loop.hedgeDelay = c.nodes.cleanUpTime() / 2 // A second node is asked while the caller still waits.
	if _, err := loop.call(ctx); ctx.Err() == nil && errors.Is(err, ErrUnavailable) {
		c.cleanupQueue.add(c, cancel)
	}
}
