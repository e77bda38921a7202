package lockstead

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// renewalBatch is one try of several renewals. If it fails or is slow, they go to the next node in another batch. They go
// alone only if no node that works takes batches, or if their own answer calls for it.
type renewalBatch struct {
	batch
	holds    []*hold // one for each member
	patience time.Duration
	dueAt    time.Duration // of the first hold
	isBlamed atomic.Bool   // It has failed through the fault of its node.
}

// takeBatch takes the holds that may be renewed together with one that is due. It returns nil if that one goes alone.
// It needs the mutex.
func (r *renewer) takeBatch(due *hold) *renewalBatch {
	mayShare := r.dueSoon.has(due)
	if r.dueSoon.remove(due); !mayShare || r.dueSoon.earliest() > now() {
		return nil
	}
	n := r.client.nodes.forBatch()
	if !n.takesRenewalBatches() {
		return nil
	}
	b := &renewalBatch{batch: batch{node: n, key: r.client.keys.get(), heardFor: grace}, patience: Forever, dueAt: due.renewAt()}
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
	x := &exchange{request: h.renewal()}
	if h.inBatches == nil {
		h.inBatches, h.leaveBatches = context.WithCancel(context.Background())
	}
	if !b.add(member{x, h.inBatches}) {
		return false
	}
	b.holds, b.patience = append(b.holds, h), min(b.patience, h.patience())
	return true
}

// renewTogether sends a batch. If that is slow, it makes room for the next try, but its answer still counts.
func (r *renewer) renewTogether(b *renewalBatch) {
	started := now()
	blame := func(h *hold, trouble string) {
		b.node.avoid(started)
		b.isBlamed.Store(true)
		r.client.logger.Debug("a batch of renewals was not decided", "node", b.node.address, "trouble", trouble)
		r.noteTrouble(h, b.node.address+": "+trouble, now()-min(started, b.dueAt) >= b.patience)
		r.verifyHint()
	}
	var once sync.Once
	r.client.sendRenewals(&b.batch, b.patience, func() {
		blame(b.holds[0], fmt.Sprintf("no answer within %v", b.patience.Round(time.Millisecond)))
		once.Do(func() { r.handOver(b, func(member, *hold) bool { return true }) })
	})
	r.settle(b)
	for i, m := range b.members {
		if m.ctx.Err() == nil && m.err != nil && m.err.Kind == ErrUnavailable && !m.isStale {
			blame(b.holds[i], m.err.Message)
			break
		}
	}
	once.Do(func() { r.handOver(b, b.mayBatchAgain) })
}

// mayBatchAgain says whether another batch may decide what this one, which has ended, has not. It needs the mutex.
func (b *renewalBatch) mayBatchAgain(m member, h *hold) bool {
	if m.isBroken && m.isConnected.Load() { // A proxy may reset only batches, so the last tries go alone.
		return h.deadline-now() > h.ttl/4
	}
	return b.hasFailed || m.isNodeDown()
}

// verifyHint greets the leader's own address if no other works. A batch may go there only after it has answered.
func (r *renewer) verifyHint() {
	ranked := r.client.nodes.ranked()
	if last := ranked[len(ranked)-1]; last.isHint && !slices.ContainsFunc(ranked, (*node).seemsToWork) {
		go r.client.isAlive(context.Background(), last, grace)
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

// handOver makes the undecided holds of a batch due again.
func (r *renewer) handOver(b *renewalBatch, mayBatch func(member, *hold) bool) {
	var nextBatchAt time.Duration
	if next := r.client.nodes.forBatch(); next.takesRenewalBatches() && !next.seemsToWork() { // All addresses have just failed.
		nextBatchAt = next.history().failedAt + b.patience/2
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.signal()
	r.inFlight--
	for i, h := range b.holds {
		if b.members[i].ctx.Err() != nil {
			continue
		}
		dueAt := min(now(), h.renewAt())
		if mayBatch(b.members[i], h) {
			dueAt = max(dueAt, nextBatchAt)
			r.dueSoon.set(h, dueAt)
		}
		r.due.set(h, dueAt)
		if b.isBlamed.Load() {
			h.failedNode = b.node
		}
	}
}
