package lockstead

import (
	"context"
	"sync"
)

// Close frees what an idle client still has: its connections and their goroutines. It drops the releases and cancels that
// are being repeated in the background, so those locks expire. It waits up to a second for the logger, and returns nil.
//
// Close ends no lock, call or watch, and the client stays usable. So call it after those have ended, if a leak detector
// watches your tests, or if your program makes many clients.
func (c *Client) Close() error {
	c.background.cancelAll()
	c.nodes.closeIdle()
	c.logQueue.flush()
	return nil
}

// background is the context of the requests that no caller or lock needs. Each Close ends it, and later work gets a new one.
type background struct {
	mu     sync.Mutex
	ctx    context.Context
	cancel context.CancelFunc
}

func (b *background) context() context.Context {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx == nil {
		b.ctx, b.cancel = context.WithCancel(context.Background())
	}
	return b.ctx
}

func (b *background) cancelAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx != nil {
		b.cancel()
		b.ctx = nil
	}
}
