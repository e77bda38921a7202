package lockstead

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"path"
	"sync"
	"time"
)

const (
	batchOperationsMax = 256
	batchBytesMax      = 60_000
	// batchPause is how long an address gets no batches after one has failed as a single call might not have. It may be
	// a proxy that breaks only batches.
	batchPause = 10 * time.Second
)

// batch is several operations for one node that travel in one request.
type batch struct {
	node    *node
	key     string
	size    int
	tries   []*try        // one for each operation, if they come from a lane
	buffers *batchBuffers // from the first operation until free
}

// batchBuffers are used again and again, because they would otherwise be most of the garbage of a renewal.
type batchBuffers struct {
	request  []byte // without its end
	response bytes.Buffer
}

var freeBuffers = sync.Pool{New: func() any { return new(batchBuffers) }}

// batchAnswers is the answer to a batch.
type batchAnswers struct {
	Answers []batchAnswer
}

type batchAnswer struct {
	Status int
	Body   json.RawMessage
}

func (batchAnswers) isWhole() bool { return true }

// add adds an operation if there is room. There always is for the first one.
func (b *batch) add(route string, body payload) bool {
	if b.size == batchOperationsMax {
		return false
	}
	var text []byte
	if b.size == 0 {
		b.buffers = freeBuffers.Get().(*batchBuffers)
		text = append(b.buffers.request[:0], `{"operations":[`...)
	} else {
		text = append(b.buffers.request, ',')
	}
	text = appendString(append(text, '{'), path.Base(route))
	text = append(body.appendJSON(append(text, ':')), '}')
	if b.size > 0 && len(text)+len("]}") > batchBytesMax {
		return false
	}
	b.size, b.buffers.request = b.size+1, text
	return true
}

// content is the body of the request. It is valid until free.
func (b *batch) content() []byte { return append(b.buffers.request, "]}"...) }

// free ends the use of a batch, and of the bodies in its answer.
func (b *batch) free() {
	if b.buffers != nil {
		b.buffers.response.Reset()
		freeBuffers.Put(b.buffers)
		b.buffers = nil
	}
}

// sendBatch is send for a batch.
func (c *Client) sendBatch(ctx context.Context, b *batch) *exchange {
	whole := &exchange{request: b.request(), node: b.node, key: b.key, batch: b}
	c.send(ctx, whole)
	if whole.err != nil && ctx.Err() == nil && !whole.isNodeDown() {
		b.node.note(func(h *health) { h.batchFailedAt = now() })
	}
	return whole
}

// isNodeDown says whether an exchange has failed as any other would have: by its connection, or by a node's own 503.
func (x *exchange) isNodeDown() bool {
	return x.isBroken || x.status == http.StatusServiceUnavailable && x.err != nil && x.err.Code != ""
}

func (b *batch) request() request {
	return request{path: "/v1/locks/batch", decode: func(text []byte) answer {
		if answers, isPlain := readPlainBatch(text, b.size); isPlain && len(answers) == b.size {
			return batchAnswers{answers}
		}
		var decoded batchAnswers
		// Broken JSON leaves the list empty. A value of a wrong type is skipped, and so spoils only its own answer.
		if _ = json.Unmarshal(text, &decoded); len(decoded.Answers) != b.size {
			return nil
		}
		return decoded
	}}
}

// takeShare sets the outcome of the operation with index i from that of its batch.
func (x *exchange) takeShare(whole *exchange, i int) {
	x.sent = whole.sent
	switch {
	case whole.status/100 == 4: // The single call will meet any real refusal.
		x.isTurnedBack = true
	case whole.err != nil:
		failed := *whole.err
		x.err, x.isStale, x.isBroken = &failed, whole.isStale, whole.isBroken
	default:
		own := whole.answer.(batchAnswers).Answers[i]
		if x.isTurnedBack = own.Status == http.StatusRequestEntityTooLarge; x.isTurnedBack {
			return
		}
		x.status = own.Status
		if x.answer, x.err = x.read(own.Status, own.Body); x.answer == nil && x.err == nil {
			x.err = strangerError(own.Status, nil)
		}
	}
}
