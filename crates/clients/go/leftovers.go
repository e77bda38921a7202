package lockstead

import (
	"context"
	"errors"
	"sync"
	"time"
)

// leftovers sees to it that the copies of an acquire leave no lock behind that no caller knows of.
//
// A cancel does that. An older cluster refuses it: there the open copies are heard out, and their grants released.
type leftovers struct {
	tries    *tries
	body     acquisition
	kept     uint64 // the fence of the grant that the caller gets, or 0
	late     *try   // whose grant came after its deadline, or nil
	searches bool   // on an older cluster: whether to ask again for a grant whose answer is missing
	releases sync.WaitGroup
}

// cleanUp takes over the tries of an acquire, and goes on in the background. If a copy may get the lock, it waits for up to
// within, since the program may be about to exit.
func (l *leftovers) cleanUp(within time.Duration) {
	isUrgent := l.needsCancel()
	if !isUrgent && len(l.tries.open) == 0 {
		return
	}
	l.closeNeedless()
	ctx := l.tries.client.background.context()
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.run(ctx)
		l.releases.Wait()
	}()
	if isUrgent {
		await(done, within)
	}
}

// await waits for work that goes on without the caller if it takes longer.
func await(done <-chan struct{}, within time.Duration) {
	select {
	case <-done:
	case <-time.After(within):
	}
}

func (l *leftovers) needsCancel() bool {
	return l.late != nil || l.tries.hasPlace || l.tries.mayHaveTakenEffect()
}

// isClean says whether the copies of an acquire need no clean-up after a grant that came in time.
func (t *tries) isClean() bool { return len(t.open) == 0 && !t.hasPlace && !t.unsure }

// closeNeedless leaves open only the copies whose answers an older cluster may make necessary.
func (l *leftovers) closeNeedless() {
	for _, open := range l.tries.open {
		if open.isGreeting() || open.wait > 0 || !open.isConnected.Load() || l.body.Owner != nil {
			open.close()
		} else {
			// A proxy may pass this copy on even if it is closed. Only its answer shows whether it got a lock.
			time.AfterFunc(open.started+grace-now(), open.cancel)
		}
	}
}

func (l *leftovers) run(ctx context.Context) {
	// A copy may have left just before it was closed.
	for len(l.tries.open) > 0 && !l.needsCancel() {
		l.receive()
	}
	if !l.needsCancel() {
		return
	}
	c, cancel := l.tries.client, request{path: cancelPath, body: cancellation{&l.body, l.kept}, decode: decode[cancelled]}
	_, err := l.hurried(cancel, true).call(ctx)
	switch {
	case err == nil || ctx.Err() != nil:
		l.tries.closeAll()
		return
	case errors.Is(err, ErrUnavailable):
		c.chores.add(c, cancel)
	case l.searches && l.body.Owner == nil:
		l.search()
	}
	if l.late != nil {
		l.release(l.late)
	}
	l.collect()
}

// hurried returns tries that reach a second node while the caller still waits.
func (l *leftovers) hurried(r request, mayCombine bool) *tries {
	c := l.tries.client
	t := c.tries(r, c.budget(0))
	t.patience, t.mayCombine = c.nodes.cleanUpTime()/2, mayCombine
	return t
}

// search finds a grant whose answer is missing, and releases it: the same request again gets that grant.
func (l *leftovers) search() {
	// A waiting copy has to be closed first, or it could get the lock after the search.
	for l.tries.isWaiting() {
		l.receive()
	}
	again := &leftovers{tries: l.hurried(l.body.request(), l.tries.mayCombine), body: l.body}
	l.spawn(func() {
		if won, err := again.tries.run(context.Background()); err == nil {
			again.release(won)
		}
		again.closeNeedless()
		again.collect()
		again.releases.Wait()
	})
}

// collect receives the open tries, and releases their grants.
func (l *leftovers) collect() {
	for len(l.tries.open) > 0 {
		l.receive()
	}
}

func (l *leftovers) receive() {
	ended := <-l.tries.ended
	l.tries.remove(ended)
	l.release(ended)
}

// release never frees a lock with an owner: another call with that owner may have got it too, and count on it.
func (l *leftovers) release(x *try) {
	if granted, ok := x.answer.(grant); ok && granted.Fence != l.kept && l.body.Owner == nil {
		l.spawn(func() {
			_ = l.tries.client.release(context.Background(), l.body.narrowedTo(granted).Name, granted.Token)
		})
	}
}

func (l *leftovers) spawn(job func()) {
	l.releases.Add(1)
	go func() {
		defer l.releases.Done()
		job()
	}()
}
