package lockstead

// Overdue batches of renewals.
//
// A batch may go unanswered because its node is still working on earlier batches. Copies would only add to that work, so
// the batch may wait for a while. Otherwise the batch is overdue after its hedge delay: the node may be down, or a proxy
// may drop batches. Its sender then renews the locks in another way, but leaves the request open for a late answer.
//
// Each node has a record of how its batches went. It gets no batches in two states:
//   - It is silent while a batch is overdue, until it answers any batch.
//   - It is paused for batchPause after a batch has failed or was lost, until it answers a batch that was sent later.

import (
	"context"
	"time"
)

// busyDelaysMax is how many hedge delays a batch may wait at a node that is busy with earlier ones.
const busyDelaysMax = 3

// renewalHealth is a node's record of its batches of renewals. Its moments are on the clock of now, and 0 means never.
// The mutex of the node guards it.
type renewalHealth struct {
	answeredAt time.Duration // when the last answer came
	provenAt   time.Duration // when the newest answered batch was sent, so batches worked then
	overdue    int           // how many overdue batches are still open
	overdueAt  time.Duration // when a batch last became overdue
	lostAt     time.Duration // when an overdue batch was last given up while the node was silent
}

func (h *renewalHealth) hasAnsweredSince(moment time.Duration) bool { return h.answeredAt > moment }

func (h *renewalHealth) noteAnswer(sent time.Duration) {
	h.answeredAt = now()
	h.provenAt = max(h.provenAt, sent)
}

func (h *renewalHealth) noteOverdue(at time.Duration) {
	h.overdue++
	h.overdueAt = at
}

// takesRenewalBatches says whether this node may get a batch of renewals now.
func (n *node) takesRenewalBatches() bool {
	h := n.history()
	isSilent := h.renewals.overdue > 0 && !h.renewals.hasAnsweredSince(h.renewals.overdueAt)
	failedAt := max(h.batchFailedAt, h.renewals.lostAt)
	hasRecovered := h.renewals.provenAt > failedAt
	isPaused := isWithin(failedAt, batchPause) && !hasRecovered
	return !isSilent && !isPaused
}

// hasOvertaken says whether a later batch has overtaken the one that was sent at this moment. Batches that were sent
// close together may be answered in any order, so it must be half a hedge delay later.
func (n *node) hasOvertaken(sent, hedgeDelay time.Duration) bool {
	return n.history().renewals.provenAt > sent+hedgeDelay/2
}

// isBusy says whether a batch of renewals that was sent at this moment only waits for its turn.
func (n *node) isBusy(sent, hedgeDelay time.Duration) bool {
	mayWaitLonger := isWithin(sent, busyDelaysMax*hedgeDelay)
	isAnswering := isWithin(n.history().renewals.answeredAt, hedgeDelay)
	return mayWaitLonger && isAnswering && !n.hasOvertaken(sent, hedgeDelay)
}

// sendRenewals is sendBatch for renewals, and keeps the node's record. If the batch becomes overdue, another goroutine calls
// onOverdue, with a context that ends with the request. sendRenewals returns only after onOverdue has.
func (c *Client) sendRenewals(ctx context.Context, b *batch, hedgeDelay time.Duration,
	onOverdue func(open context.Context, silence time.Duration)) *exchange {
	open, endOpen := context.WithCancel(ctx)
	sent := now()
	var overdueAt time.Duration // 0 unless the batch became overdue; read it only after checked is closed
	checked := make(chan struct{})
	timer := time.AfterFunc(hedgeDelay, func() {
		defer close(checked)
		if b.node.awaitOverdue(open, sent, hedgeDelay) {
			overdueAt = now()
			b.node.note(func(h *health) { h.renewals.noteOverdue(overdueAt) })
			onOverdue(open, overdueAt-sent)
		}
	})

	whole := c.sendBatch(ctx, b)
	isAnswered := whole.err == nil
	// Read ctx before endOpen. That wakes onOverdue, which may cancel ctx although the request has failed by itself.
	wasGivenUp := !isAnswered && ctx.Err() != nil
	endOpen()
	if isAnswered {
		b.node.note(func(h *health) { h.renewals.noteAnswer(sent) })
	}

	if hasFired := !timer.Stop(); hasFired {
		<-checked
	}
	if wasOverdue := overdueAt != 0; wasOverdue {
		b.node.note(func(h *health) {
			h.renewals.overdue--
			// sendBatch records a batch that has failed. This is one that the sender closed without any news of it.
			mayHaveArrived := whole.isConnected.Load()
			isLost := wasGivenUp && mayHaveArrived && !h.renewals.hasAnsweredSince(overdueAt)
			if isLost {
				h.renewals.lostAt = now()
			}
		})
	}
	return whole
}

// awaitOverdue waits while the node is busy with earlier batches. It returns false if the request has ended by then.
func (n *node) awaitOverdue(open context.Context, sent, hedgeDelay time.Duration) bool {
	for n.isBusy(sent, hedgeDelay) {
		if sleep(open, hedgeDelay) != nil {
			return false
		}
	}
	return open.Err() == nil
}
