package lockstead

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"time"
)

const (
	// silenceMax is how long a stream may be silent. A node sends a sign of life at least every 5 s.
	silenceMax      = 15 * time.Second
	refusalBytesMax = 64 << 10
)

// stream is the body of one watch request, on a connection of its own.
type stream struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc // closes the connection
}

// openStream asks one node for a stream. The error is ErrUnavailable if another try may succeed.
func (c *Client) openStream(ctx context.Context, address, key string, timeout time.Duration) (*stream, *Error) {
	s := &stream{body: http.NoBody}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	defer s.limit("no answer", timeout).Stop()
	transport := c.nodes.newTransport()
	transport.DisableKeepAlives, transport.DisableCompression = true, true
	if failed := s.open(transport, address, key); failed != nil {
		s.close()
		return nil, failed
	}
	return s, nil
}

// open sends no cluster id: after a restore, a watcher simply gets a new state.
func (s *stream) open(transport *http.Transport, address, key string) *Error {
	asked, err := http.NewRequestWithContext(s.ctx, http.MethodGet, address, nil)
	if err != nil {
		return connectionError(err)
	}
	asked.Header.Set("Accept", "text/event-stream")
	if key != "" {
		asked.Header.Set("Authorization", "Bearer "+key)
	}
	response, err := transport.RoundTrip(asked)
	if err != nil {
		return connectionError(s.explain(err))
	}
	s.body = response.Body
	status, isNode := response.StatusCode, response.Header.Get("Lockstead-Cluster") != ""
	mediaType, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	if isNode && status == http.StatusOK && mediaType == "text/event-stream" {
		return nil
	} else if status < 400 {
		return strangerError(status, nil)
	}
	text, err := io.ReadAll(io.LimitReader(s.body, refusalBytesMax))
	if err != nil {
		return connectionError(s.explain(err))
	}
	refused := decodeError(status, text)
	if refused == nil || !isNode {
		return strangerError(status, refused)
	}
	if status == http.StatusTooManyRequests || refused.Code == "overloaded" {
		refused.Kind = ErrUnavailable
	}
	return refused
}

// Read fails if the node is silent for too long. The time between two reads is the caller's, and doesn't count.
func (s *stream) Read(buffer []byte) (int, error) {
	defer s.limit("no sign of life", silenceMax).Stop()
	n, err := s.body.Read(buffer)
	if err != nil {
		err = s.explain(err)
	}
	return n, err
}

// limit closes the connection unless the timer is stopped in time.
func (s *stream) limit(trouble string, within time.Duration) *time.Timer {
	return time.AfterFunc(within, func() { s.cancel(fmt.Errorf("%s within %v", trouble, within)) })
}

// explain returns the cause of an error of the connection.
func (s *stream) explain(err error) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	} else if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the connection was closed")
	}
	return err
}

func (s *stream) close() {
	s.cancel(nil)
	s.body.Close()
}
