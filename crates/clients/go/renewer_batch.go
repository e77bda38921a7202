package lockstead

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"
)

// renewalBatch is one try of several renewals. If it fails or is overdue, they go to the next node in another batch. They go
// alone only if no node that works takes batches, or if their own answer calls for it.
//
// Single calls can't renew very many locks in time. So while no node takes batches and a whole one is ready, one is still
// sent now and then, as a probe. Its answer ends the node's pause.
type renewalBatch struct {
	batch
	renewals   []renewal
	hedgeDelay time.Duration
	dueAt      time.Duration // of the first hold
	isProbe    bool
	isBlamed   bool // It has failed through the fault of its node.
}

// renewal is a hold in a batch.
type renewal struct {
	hold      *hold
	successes uint64        // of the hold, when it joined
	deadline  time.Duration // that the batch has brought, or 0
	failure   *exchange     // what it has brought otherwise
}

// isNeeded is false if the lock is over, or was renewed by another request. It needs the mutex of the renewer.
func (m *renewal) isNeeded() bool { return m.hold.deadline != 0 && m.hold.successes == m.successes }

// renewalBody is a hold as a payload, which costs no allocation.
type renewalBody hold

func (h *renewalBody) appendJSON(text []byte) []byte {
	return (*hold)(h).renewalBody().appendJSON(text)
}

// takeBatch takes the holds that may be renewed together with one that is due. It returns nil if that one goes alone.
// It needs the mutex.
func (r *renewer) takeBatch(due *hold, at time.Duration) *renewalBatch {
	if r.companion(at) == nil {
		return nil
	}
	n := r.client.nodes.forBatch()
	isProbe := !n.takesRenewalBatches()
	if isProbe {
		if r.ready.len < batchOperationsMax || isWithin(r.probedAt, due.hedgeDelay()) {
			return nil
		}
		r.probedAt = at
	}
	b := &renewalBatch{batch: batch{node: n, key: r.client.credentials.get()},
		hedgeDelay: Forever, dueAt: due.renewAt(), isProbe: isProbe}
	b.renewals = make([]renewal, 0, min(1+r.ready.len+r.dueSoon.len, batchOperationsMax))
	for h := due; h != nil && b.add(renewPath, (*renewalBody)(h)); h = r.companion(at) {
		h.unplan()
		b.renewals, b.hedgeDelay = append(b.renewals, renewal{hold: h, successes: h.successes}), min(b.hedgeDelay, h.hedgeDelay())
	}
	return b
}

// renewTogether sends a batch. If that is overdue, it makes room for the next try, but its answer still counts.
func (r *renewer) renewTogether(b *renewalBatch) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	started, isHandedOver := now(), false
	blame := func(h *hold, trouble string) {
		b.node.avoid(started)
		b.isBlamed = true
		r.client.logLater(slog.LevelDebug, "a batch of renewals was not decided", "node", b.node.address, "trouble", trouble)
		r.noteTrouble(h, b.node.address+": "+trouble, now()-min(started, b.dueAt) >= b.hedgeDelay)
		r.verifyHint()
	}
	whole := r.client.sendRenewals(ctx, &b.batch, b.hedgeDelay, func(open context.Context, silence time.Duration) {
		blame(b.renewals[0].hold, fmt.Sprintf("no answer within %v", silence.Round(time.Millisecond)))
		// If the node answers other batches, something may swallow just this one.
		isOvertaken := b.node.hasOvertaken(started, b.hedgeDelay)
		r.handOver(b, func(m *renewal) bool { return !isOvertaken || !m.hold.isOnLastTries() })
		isHandedOver = true
		// It stays open for a while even if no hold needs it, to learn whether the node answers batches.
		for sleep(open, max(started+grace-now(), b.hedgeDelay)) == nil && r.needs(b) {
		}
		cancel(errClosed)
	})
	b.read(whole)
	if m := r.settle(b, whole.sent); m != nil {
		blame(m.hold, m.failure.err.Message)
	}
	if isHandedOver {
		return
	}
	r.handOver(b, func(m *renewal) bool {
		if m.failure.isBroken && whole.isConnected.Load() { // A proxy may reset only batches.
			return !m.hold.isOnLastTries()
		}
		return whole.err != nil || m.failure.isNodeDown()
	})
}

// isOnLastTries says whether a hold had better go alone after a batch that may have failed for being one. It needs the mutex.
func (h *hold) isOnLastTries() bool { return h.deadline-now() <= h.ttl/4 }

// read sets the outcome of each renewal from that of the batch.
func (b *renewalBatch) read(whole *exchange) {
	defer b.free()
	all, _ := whole.answer.(batchAnswers)
	for i := range b.renewals {
		m := &b.renewals[i]
		if whole.err == nil && all.Answers[i].Status == http.StatusOK {
			if deadline, isPlain := readPlainDeadline(all.Answers[i].Body, whole.sent); isPlain {
				m.deadline = deadline
				continue
			}
		}
		x := &exchange{request: renewRequest(byToken{})}
		if x.takeShare(whole, i); x.answer != nil {
			m.deadline = x.answer.(lease).deadline(x.sent)
		} else {
			m.failure = x
		}
	}
}

// verifyHint greets the leader's own address if no other works. A batch may go there only after it has answered.
func (r *renewer) verifyHint() {
	ranked := r.client.nodes.ranked()
	if last := ranked[len(ranked)-1]; last.isHint && !slices.ContainsFunc(ranked, (*node).seemsToWork) {
		go r.client.isAlive(r.client.background.context(), last, grace)
	}
}

func (r *renewer) needs(b *renewalBatch) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(b.renewals, func(m renewal) bool { return m.isNeeded() })
}

// settle takes in the answers that decide a renewal. It returns one that the node has failed to decide, or nil.
func (r *renewer) settle(b *renewalBatch, sent time.Duration) (undecided *renewal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.planStepIfEarlier()
	at := now()
	for i := range b.renewals {
		switch m := &b.renewals[i]; {
		case r.checkAt(m.hold, at) == 0 || !m.isNeeded():
		case m.failure == nil:
			r.noteRenewal(m.hold, m.deadline, sent)
		case m.failure.err == nil: // It was turned back.
		case lostReasonOf(m.failure.err) != "":
			r.loseByRefusal(m.hold, m.failure.err)
		case m.failure.err.Kind == ErrUnavailable && !m.failure.isStale:
			undecided = cmp.Or(undecided, m)
		}
	}
	return undecided
}

// handOver makes the undecided holds of a batch due again, and makes room for another request.
func (r *renewer) handOver(b *renewalBatch, mayBatch func(*renewal) bool) {
	var nextBatchAt time.Duration
	if next := r.client.nodes.forBatch(); next.takesRenewalBatches() && !next.seemsToWork() { // All addresses have just failed.
		nextBatchAt = next.history().failedAt + b.hedgeDelay/2
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var pause time.Duration
	at := now()
	for i := range b.renewals {
		m := &b.renewals[i]
		if !m.isNeeded() {
			continue
		}
		if !b.isProbe && mayBatch(m) {
			r.retry(m.hold, max(at, nextBatchAt))
			pause = nextBatchAt - at
		} else {
			r.retryAlone(m.hold, at)
		}
		if b.isBlamed {
			m.hold.failedNode = b.node
		}
	}
	if pause <= 0 {
		r.endRequest()
		return
	}
	// The room stays taken meanwhile. Otherwise a whole backlog would be sent in each pause, only to fail.
	r.planStep(at)
	time.AfterFunc(pause, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.endRequest()
	})
}
