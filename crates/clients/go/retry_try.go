package lockstead

import (
	"context"
	"errors"
	"sync"
	"time"
)

// try is one copy of the request, or a greeting.
type try struct {
	exchange
	started     time.Duration
	slowAt      time.Duration
	isSlow      bool
	isRepeated  bool // It replaces a try on a stale connection.
	isClosed    bool
	isBorrowing bool            // See mayBorrow.
	hasMoreWait bool            // The caller waits for longer than this request, which says so to the node.
	lane        *lane           // that counts it until it is received, or nil
	caller      context.Context // only for its values: an acquire may want its answer after the caller has left
	ended       chan<- *try

	// A try in a batch needs no context of its own, which would be a good part of its cost.
	mu           sync.Mutex
	wasCancelled bool
	onCancel     func(cause error) // or nil
}

var errClosed = errors.New("the try was given up")

// end hands a try back to its call. It never blocks, so that a busy caller can't hold up the others in its batch.
func (x *try) end() {
	select {
	case x.ended <- x:
	default:
		go func() { x.ended <- x }()
	}
}

func (x *try) close() {
	x.isClosed = true
	x.cancel()
}

// cancel tells the sender that nobody needs the answer any more. Any goroutine may call it.
func (x *try) cancel() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.wasCancelled && x.onCancel != nil {
		x.onCancel(errClosed)
	}
	x.wasCancelled = true
}

func (x *try) isCancelled() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.wasCancelled
}

// whenCancelled has do called once, in place of any earlier function. It must not block.
func (x *try) whenCancelled(do func(cause error)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.onCancel = do; x.wasCancelled {
		do(errClosed)
	}
}

// context is for sending the try alone. It ends when the try is cancelled.
func (x *try) context() context.Context {
	ctx, _ := x.contextAndCancel()
	return ctx
}

func (x *try) contextAndCancel() (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(x.caller))
	x.whenCancelled(cancel)
	return ctx, cancel
}

func (x *try) isVerifyingHint() bool { return x.node.isHint && x.isGreeting() }
