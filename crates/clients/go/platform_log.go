package lockstead

import (
	"context"
	"log/slog"
	"runtime"
	"sync"
	"time"
)

const (
	logQueueLengthMax = 10_000
	logFlushTimeMax   = time.Second
)

var noLogger = slog.New(slog.DiscardHandler)

// logQueue has the log records of background work. A goroutine of their own writes them, because a handler may block, as on
// a full pipe, or call this client. Further records are dropped while the queue is full.
type logQueue struct {
	mu      sync.Mutex
	records []slog.Record
	written chan struct{} // closed when the writer ends; nil while there is none
}

// loggerOrDefault is for mistakes in the program that nothing else would show.
func (c *Client) loggerOrDefault() *slog.Logger {
	if c.logger == noLogger {
		return slog.Default()
	}
	return c.logger
}

// logLater is [slog.Logger.Log] that never waits for the handler.
func (c *Client) logLater(level slog.Level, message string, attributes ...any) {
	if c.logger == noLogger {
		return
	}
	var caller [1]uintptr
	runtime.Callers(2, caller[:])
	record := slog.NewRecord(time.Now(), level, message, caller[0])
	record.Add(attributes...)
	c.logQueue.add(c.logger.Handler(), record)
}

func (q *logQueue) add(handler slog.Handler, record slog.Record) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.records) < logQueueLengthMax {
		q.records = append(q.records, record)
	}
	if q.written == nil {
		q.written = make(chan struct{})
		go q.writeAll(handler)
	}
}

func (q *logQueue) writeAll(handler slog.Handler) {
	for records := q.take(); records != nil; records = q.take() {
		for _, record := range records {
			if handler.Enabled(context.Background(), record.Level) {
				_ = handler.Handle(context.Background(), record) // There is nowhere to report an error.
			}
		}
	}
}

// take empties the queue. If it returns nil, the writer ends.
func (q *logQueue) take() []slog.Record {
	q.mu.Lock()
	defer q.mu.Unlock()
	records := q.records
	q.records = nil
	if records == nil {
		close(q.written)
		q.written = nil
	}
	return records
}

// flush waits briefly until all records are written.
func (q *logQueue) flush() {
	q.mu.Lock()
	written := q.written
	q.mu.Unlock()
	if written != nil {
		await(written, logFlushTimeMax)
	}
}
