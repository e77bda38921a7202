package lockstead

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// renewalBatch is the first try of several renewals. Those that it doesn't decide in time go on alone.
type renewalBatch struct {
	batch
	holds     []*hold // one for each member
	patience  time.Duration
	hasFailed atomic.Bool // through the fault of its node
}

// takeBatch takes the holds that may be renewed together with one that is due. It returns nil if that one goes alone.
// It needs the mutex.
func (r *renewer) takeBatch(due *hold) *renewalBatch {
	mayShare := r.dueSoon.has(due)
	if r.dueSoon.remove(due); !mayShare || r.dueSoon.earliest() > now() {
		return nil
	}
	n := r.client.nodes.ranked()[0]
	if !n.takesBatches() {
		return nil
	}
	b := &renewalBatch{batch: batch{node: n, key: r.client.keys.get()}, patience: Forever}
	b.addHold(due)
	for r.dueSoon.earliest() <= now() {
		h := r.dueSoon.take()
		if !b.addHold(h) {
			r.dueSoon.set(h, 0)
			break
		}
		r.due.remove(h)
	}
	return b
}

func (b *renewalBatch) addHold(h *hold) bool {
	x := &exchange{request: renewRequest(object{"name": h.name, "token": h.token})}
	ctx, leave := context.WithCancel(context.Background())
	if !b.add(member{x, ctx}, x.operation()) {
		leave()
		return false
	}
	h.leaveBatch, b.holds, b.patience = leave, append(b.holds, h), min(b.patience, h.patience())
	return true
}

// renewTogether sends a batch. If that is slow, it makes room for the single renewals, but its answer still counts.
func (r *renewer) renewTogether(b *renewalBatch) {
	started := now()
	blame := func(h *hold, trouble string) {
		b.node.avoid(started)
		b.hasFailed.Store(true)
		r.client.logger.Debug("a batch of renewals was not decided", "node", b.node.address, "trouble", trouble)
		r.noteTrouble(h, b.node.address+": "+trouble, now()-started >= b.patience)
	}
	handOver := sync.OnceFunc(func() { r.handOver(b) })
	defer handOver()
	r.client.sendBatch(&b.batch, b.patience, func() {
		blame(b.holds[0], fmt.Sprintf("no answer within %v", b.patience.Round(time.Millisecond)))
		handOver()
	})
	r.settle(b)
	for i, m := range b.members {
		if m.ctx.Err() == nil && m.err != nil && m.err.Kind == ErrUnavailable && !m.isStale {
			blame(b.holds[i], m.err.Message)
			return
		}
	}
}

// settle takes in the answers that decide a renewal.
func (r *renewer) settle(b *renewalBatch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.signal()
	for i, m := range b.members {
		switch h := b.holds[i]; {
		case r.check(h) == 0 || m.ctx.Err() != nil: // The lock is over, or was renewed alone.
		case m.answer != nil:
			r.noteRenewal(h, m.exchange)
		case m.err != nil && lostReasonOf(m.err) != "":
			r.lose(h, lostReasonOf(m.err))
		}
	}
}

// handOver makes the undecided holds of a batch due for a renewal of their own.
func (r *renewer) handOver(b *renewalBatch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.signal()
	r.inFlight--
	for i, h := range b.holds {
		if b.members[i].ctx.Err() != nil {
			continue
		}
		r.due.set(h, min(now(), h.renewAt()))
		if b.hasFailed.Load() {
			h.failedNode = b.node
		}
	}
}
