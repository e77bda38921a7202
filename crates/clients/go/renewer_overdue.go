package lockstead

import (
	"context"
	"time"
)

// busyTurnsMax is how many hedge delays a batch of renewals may take at a node that is busy with earlier ones.
const busyTurnsMax = 3

// renewalHealth is how batches of renewals have fared at a node. Its moments are on the clock of now, and 0 means never.
type renewalHealth struct {
	answeredAt time.Duration // of the last one
	provenAt   time.Duration // when the newest one that was answered had been sent
	overdue    int           // that are still open
	overdueAt  time.Duration // of the last one
	lostAt     time.Duration // An overdue one was closed, and none was answered meanwhile.
}

// takesRenewalBatches is false for a while after a batch has failed here, and while one of renewals is overdue. An answer
// to another one ends both.
func (n *node) takesRenewalBatches() bool {
	h := n.history()
	isSilent := h.renewals.overdue > 0 && h.renewals.answeredAt <= h.renewals.overdueAt
	failedAt := max(h.batchFailedAt, h.renewals.lostAt)
	return !isSilent && (h.renewals.provenAt > failedAt || !isWithin(failedAt, batchPause))
}

// hasOvertaken says whether the node has answered a batch of renewals that was sent well after this moment.
func (n *node) hasOvertaken(sent, hedgeDelay time.Duration) bool {
	return n.history().renewals.provenAt > sent+hedgeDelay/2
}

// isBusy says whether a batch of renewals that was sent at this moment only waits for its turn. A copy would then make
// the queue longer, at whichever node.
func (n *node) isBusy(sent, hedgeDelay time.Duration) bool {
	return isWithin(sent, busyTurnsMax*hedgeDelay) && isWithin(n.history().renewals.answeredAt, hedgeDelay) &&
		!n.hasOvertaken(sent, hedgeDelay)
}

// sendRenewals is sendBatch for renewals. After a silence as long as hedgeDelay the batch is overdue, unless its node is busy.
// onOverdue is called then, with a context that ends with the request, and sendRenewals waits for it.
func (c *Client) sendRenewals(ctx context.Context, b *batch, hedgeDelay time.Duration,
	onOverdue func(open context.Context, silence time.Duration)) *exchange {
	open, end := context.WithCancel(ctx)
	sent, overdueAt := now(), make(chan time.Duration, 1)
	watch := time.AfterFunc(hedgeDelay, func() {
		defer close(overdueAt)
		for b.node.isBusy(sent, hedgeDelay) && sleep(open, hedgeDelay) == nil {
		}
		if open.Err() == nil {
			at := now()
			b.node.note(func(h *health) { h.renewals.overdue, h.renewals.overdueAt = h.renewals.overdue+1, at })
			onOverdue(open, at-sent)
			overdueAt <- at
		}
	})
	whole := c.sendBatch(ctx, b)
	wasClosed := whole.err != nil && ctx.Err() != nil
	if end(); whole.err == nil {
		b.node.note(func(h *health) { h.renewals.answeredAt, h.renewals.provenAt = now(), max(h.renewals.provenAt, sent) })
	}
	if watch.Stop() {
		return whole
	}
	if at, wasOverdue := <-overdueAt; wasOverdue {
		b.node.note(func(h *health) {
			if h.renewals.overdue--; wasClosed && whole.isConnected.Load() && h.renewals.answeredAt <= at {
				h.renewals.lostAt = now()
			}
		})
	}
	return whole
}
