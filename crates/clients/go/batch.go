package lockstead

import (
	"context"
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"time"
)

const (
	batchOperationsMax = 256
	batchBytesMax      = 60_000
	// batchPause is how long an address gets no batches after one has failed as a single call might not have. It may be
	// an older node, or a proxy that breaks only batches.
	batchPause = 10 * time.Second
)

// batch is several exchanges with one node that travel in one request.
type batch struct {
	node       *node
	key        string
	members    []member
	operations []byte        // in JSON, one for each member, with commas between them
	heardFor   time.Duration // how long it stays open even if no member needs it, to learn whether the node answers batches
	hasFailed  bool          // as a whole; set by sendBatch
}

// member is an exchange in a batch. Its context ends when nobody needs its answer any more.
type member struct {
	*exchange
	ctx context.Context
}

// batchAnswers is the answer to a batch.
type batchAnswers struct {
	Answers []batchAnswer
}

type batchAnswer struct {
	Status int
	Body   json.RawMessage
}

func (batchAnswers) isWhole() bool { return true }

// takesRenewalBatches is false for a while after a batch has failed here, and while one of renewals is overdue.
func (n *node) takesRenewalBatches() bool {
	h := n.history()
	return h.slowRenewalBatches <= 0 && !isWithin(max(h.batchFailedAt, h.renewalBatchLostAt), batchPause)
}

// add adds a member if there is room. There always is for the first one.
func (b *batch) add(m member) bool {
	if len(b.members) == batchOperationsMax {
		return false
	}
	text := b.operations
	if cap(text)-len(text) < usualBodyBytes { // Doubling copies less than the small steps of append.
		text = slices.Grow(text, len(text)+4*usualBodyBytes)
	}
	if len(b.members) > 0 {
		text = append(text, ',')
	}
	text = appendString(append(text, '{'), path.Base(m.path))
	text = append(m.body.appendJSON(append(text, ':')), '}')
	if len(b.members) > 0 && len(text)+len(`{"operations":[]}`) > batchBytesMax {
		return false
	}
	b.members, b.operations = append(b.members, m), text
	return true
}

func (b *batch) appendJSON(text []byte) []byte {
	return append(append(append(text, `{"operations":[`...), b.operations...), "]}"...)
}

// sendBatch is send for all members at once. A member gets its outcome even if its context has ended, since the
// connection is closed only when all contexts have, or ctx.
func (c *Client) sendBatch(ctx context.Context, b *batch) (whole *exchange, wasClosed bool) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	heardOutAt := now() + b.heardFor
	go func() {
		for _, m := range b.members {
			select {
			case <-m.ctx.Done():
			case <-ctx.Done():
				return
			}
		}
		_ = sleep(ctx, heardOutAt-now())
		cancel(errClosed)
	}()
	whole = &exchange{request: b.request(), node: b.node, key: b.key, members: b.members}
	c.send(ctx, whole)
	b.hasFailed = whole.err != nil
	wasClosed = b.hasFailed && ctx.Err() != nil
	if b.hasFailed && !wasClosed && !whole.isNodeDown() {
		b.node.note(func(h *health) { h.batchFailedAt = now() })
	}
	for i, m := range b.members {
		m.takeShare(whole, i)
	}
	return whole, wasClosed
}

// sendRenewals is sendBatch for renewals, which don't trust a node's batches after a silence as long as patience. onSlow
// is called then.
func (c *Client) sendRenewals(b *batch, patience time.Duration, onSlow func()) {
	silence := time.AfterFunc(patience, func() {
		b.node.note(func(h *health) { h.slowRenewalBatches++ })
		onSlow()
	})
	whole, wasClosed := c.sendBatch(context.Background(), b)
	if wasSlow := !silence.Stop(); wasSlow {
		b.node.note(func(h *health) {
			if h.slowRenewalBatches--; wasClosed && whole.isConnected.Load() {
				h.renewalBatchLostAt = now()
			}
		})
	}
}

// isNodeDown says whether an exchange has failed as any other would have: by its connection, or by a node's own 503.
func (x *exchange) isNodeDown() bool {
	return x.isBroken || x.status == http.StatusServiceUnavailable && x.err != nil && x.err.Code != ""
}

func (b *batch) request() request {
	return request{path: "/v1/locks/batch", body: b, decode: func(text []byte) answer {
		if answers, isPlain := readPlainBatch(text, len(b.members)); isPlain && len(answers) == len(b.members) {
			return batchAnswers{answers}
		}
		var decoded batchAnswers
		// Broken JSON leaves the list empty. A value of a wrong type is skipped, and so spoils only its own answer.
		if _ = json.Unmarshal(text, &decoded); len(decoded.Answers) != len(b.members) {
			return nil
		}
		return decoded
	}}
}

// takeShare sets the outcome of the member with index i from that of its batch.
func (m member) takeShare(whole *exchange, i int) {
	m.sent = whole.sent
	switch {
	case whole.status/100 == 4: // The single call will meet any real refusal.
		m.isTurnedBack = true
	case whole.err != nil:
		failed := *whole.err
		m.err, m.isStale, m.isBroken = &failed, whole.isStale, whole.isBroken
	default:
		own := whole.answer.(batchAnswers).Answers[i]
		if m.isTurnedBack = own.Status == http.StatusRequestEntityTooLarge; m.isTurnedBack {
			return
		}
		m.status = own.Status
		if m.answer, m.err = m.read(own.Status, own.Body); m.answer == nil && m.err == nil {
			m.err = strangerError(own.Status, nil)
		}
	}
}
