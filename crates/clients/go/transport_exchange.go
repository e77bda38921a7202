package lockstead

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	livezPath      = "/livez"
	acquirePath    = "/v1/locks/acquire"
	renewPath      = "/v1/locks/renew"
	releasePath    = "/v1/locks/release"
	cancelPath     = "/v1/locks/cancel"
	bodyBytesMax   = 32 << 20
	usualBodyBytes = 256 // enough for most single requests
)

// greeting asks an address which cluster it belongs to, and whether it is alive.
var greeting = request{path: livezPath, decode: decode[live]}

// exchange is one request to one node, and what came of it.
type exchange struct {
	request
	node *node
	key  string
	wait time.Duration // how long the node may hold the request in the queue of a lock

	isInCrowd bool   // It waits, and many other acquires are open.
	batch     *batch // that it carries in place of a body, or nil

	isConnected atomic.Bool // The request may have arrived. This field may be read while the exchange goes on.

	sent         time.Duration // a moment before the request was sent
	status       int           // of any HTTP response, or 0
	isStale      bool          // a kept connection turned out to be closed
	isBroken     bool          // the connection was refused or closed before a whole response had come
	isAbandoned  bool          // its node stopped answering while it waited
	isTurnedBack bool          // its batch says to send it alone
	answer       answer
	err          *Error // ErrUnavailable if the exchange has decided nothing
}

func (x *exchange) isGreeting() bool { return x.path == livezPath }

// send makes the request and judges the response. If the context ends before, it closes the connection, which withdraws
// the request.
func (c *Client) send(ctx context.Context, x *exchange) {
	response, text, err := c.roundTrip(ctx, x)
	if err != nil {
		if ctx.Err() != nil {
			err, x.isStale = context.Cause(ctx), false
		}
		x.err = connectionError(err)
		x.err.unsure, x.isBroken = x.isConnected.Load(), ctx.Err() == nil && !x.err.stranger
		return
	}
	x.answer, x.err = c.judge(x, response, text)
	if x.err == nil || x.err.Kind != ErrUnavailable {
		x.node.note(func(h *health) {
			if x.wait == 0 {
				took := now() - x.sent
				h.roundTrip = max(took, (h.roundTrip+took)/2)
			}
			if !x.isGreeting() {
				h.failedAt = 0
			}
			h.verifiedAt = now()
		})
	}
}

// isAlive says whether any HTTP response comes from a node in time.
func (c *Client) isAlive(ctx context.Context, n *node, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		x := exchange{request: greeting, node: n, key: c.credentials.get()}
		if c.send(ctx, &x); !x.isStale {
			return x.status != 0
		}
	}
}

// roundTrip returns a response with its whole body. It follows no redirect.
func (c *Client) roundTrip(ctx context.Context, x *exchange) (*http.Response, []byte, error) {
	method, content, text, members := http.MethodGet, []byte(nil), new(bytes.Buffer), []*try(nil)
	var writers atomic.Int32
	if b := x.batch; b != nil {
		method, content, text, members = http.MethodPost, b.content(), &b.buffers.response, b.tries
		defer func() {
			if writers.Load() != 0 { // net/http may go on reading a body when its request has ended.
				b.buffers.request = nil
			}
		}()
	} else if x.body != nil {
		method, content = http.MethodPost, x.body.appendJSON(make([]byte, 0, usualBodyBytes))
	}
	if x.wait > 0 {
		content = append(content, "        "...) // room for a longer queued_ms
	}
	var isReused, hasBegun atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(connection httptrace.GotConnInfo) {
			if writers.Add(1) == 1 && x.wait > 0 { // The time to connect must not cost a waiter its place.
				copy(content, x.body.appendJSON(make([]byte, 0, len(content))))
			}
			x.isConnected.Store(true)
			for _, m := range members {
				m.isConnected.Store(true)
			}
			isReused.Store(connection.Reused)
		},
		WroteRequest:         func(httptrace.WroteRequestInfo) { writers.Add(-1) },
		GotFirstResponseByte: func() { hasBegun.Store(true) },
	})
	asked, err := http.NewRequestWithContext(ctx, method, x.node.address+x.path, bytes.NewReader(content))
	if err != nil {
		return nil, nil, err
	}
	asked.Header.Set("Content-Type", "application/json")
	if body, ok := x.body.(*acquisition); ok && x.wait > 0 {
		asked.Header.Set("Lockstead-Holds", string(body.holds))
	}
	if !x.node.isHint || !x.isGreeting() { // A hint has to name our cluster before it is told anything.
		if cluster, isKnown := c.cluster.Load().(string); isKnown {
			asked.Header.Set("Lockstead-Cluster", cluster)
		}
		if x.key != "" {
			asked.Header.Set("Authorization", "Bearer "+x.key)
		}
	}
	transport := x.node.transport
	if x.isInCrowd {
		transport = x.node.crowdTransport
	}
	c.nodes.names.refresh()
	x.sent = now()
	response, err := transport.RoundTrip(asked)
	if err != nil {
		if x.isStale = isReused.Load() && !hasBegun.Load() && ctx.Err() == nil; x.isStale {
			transport.CloseIdleConnections()
		}
		return nil, nil, err
	}
	defer response.Body.Close()
	x.status = response.StatusCode
	x.node.note(func(h *health) { h.heardAt = now() })
	if response.StatusCode == http.StatusSwitchingProtocols { // No context can end the reading of such a body.
		return response, nil, nil
	}
	text.Grow(int(min(max(response.ContentLength, 0), batchBytesMax)) + bytes.MinRead)
	if _, err := text.ReadFrom(io.LimitReader(response.Body, bodyBytesMax+1)); err != nil {
		return nil, nil, fmt.Errorf("the response was cut off: %w", err)
	}
	if text.Len() > bodyBytesMax {
		return nil, nil, fmt.Errorf("the response is longer than %d MiB", bodyBytesMax>>20)
	}
	return response, text.Bytes(), nil
}

// judge returns what a response decides. Only Lockstead's own, whole answer decides anything.
func (c *Client) judge(x *exchange, response *http.Response, text []byte) (answer, *Error) {
	status, cluster := response.StatusCode, response.Header.Get("Lockstead-Cluster")
	decoded, refused := x.read(status, text)
	if decoded == nil && refused == nil {
		return nil, strangerError(status, nil)
	}
	if cluster == "" {
		// A node has no id before it has joined its cluster, and some proxies drop the headers of errors.
		isGreeted := decoded != nil && x.isGreeting()
		isAboutLock := refused != nil && refused.Kind != ErrUnavailable && !x.isGreeting() &&
			slices.Contains([]string{"held", "done", "already_done", "not_holder", "not_held", "other_use", "unknown_job"}, refused.Code)
		if x.node.isHint || !isGreeted && !isAboutLock {
			return nil, strangerError(status, refused)
		}
		return decoded, refused
	}
	if !c.cluster.CompareAndSwap(nil, cluster) && c.cluster.Load() != cluster {
		if x.node.isHint {
			return nil, &Error{Kind: ErrUnavailable, Message: "it belongs to another cluster"}
		}
		return nil, &Error{Kind: ErrRefused, Code: "wrong_cluster", Message: x.node.address + " belongs to another cluster " +
			"than the nodes before: check the endpoints, or restart this program if the cluster was restored from a backup"}
	}
	// A node may refuse the name that the hint calls it by. The given endpoints still work then.
	if x.node.isHint && refused != nil && (x.isGreeting() || refused.Code == "wrong_cluster") {
		return nil, &Error{Kind: ErrUnavailable, Message: refused.Message}
	}
	c.nodes.learnLeader(response.Header.Get("Lockstead-Leader"))
	return decoded, refused
}

// strangerError describes a response that is not a node's. A proxy may have passed the request on all the same.
func strangerError(status int, said *Error) *Error {
	message := fmt.Sprintf("HTTP status %d, but not from a Lockstead node", status)
	if said != nil {
		message += ": " + quote(said.Code+": "+said.Message)
	}
	// A proxy may lack its nodes for a while, or be busy.
	isTemporary := status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	return &Error{Kind: ErrUnavailable, Message: message, unsure: true, stranger: !isTemporary}
}

// connectionError describes an exchange that has brought no whole response.
func connectionError(err error) *Error {
	failed := &Error{Kind: ErrUnavailable, Message: quote(err.Error()), isLocal: errors.Is(err, syscall.EMFILE)}
	var advice string
	switch isMalformed := strings.Contains(err.Error(), "malformed HTTP"); {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		advice = "its certificate is not trusted: is LOCKSTEAD_CA right?"
	case strings.Contains(err.Error(), "look like a TLS handshake"):
		advice = "it doesn't speak TLS: try http://"
	case isMalformed && strings.Contains(err.Error(), `"\x15\x03`): // the start of a TLS alert
		advice = "it doesn't speak HTTP: try https://"
	default:
		failed.stranger = isMalformed
		return failed
	}
	failed.Message, failed.stranger, failed.misconfigured = fmt.Sprintf("%s (%s)", advice, failed.Message), true, true
	return failed
}
