package lockstead

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	watchPath = "/v1/locks/watch"
	// watchPauseMax is the longest pause between two rounds over the endpoints.
	watchPauseMax = time.Second
)

// watcher is one watch: streams from one endpoint after the other, each resuming where the last one stopped. It uses
// only the given endpoints, and leaves alone what other calls know about them.
type watcher struct {
	client *Client
	query  url.Values
	lastID string // of the last whole block

	reportsOutages bool
	isDisconnected bool // as the caller was told
	lastEventID    string
	triesInVain    int // since the last whole block. The endpoints take turns, so as many as there are means all.

	budget    budget // for the first stream
	hasOpened bool
	hasWarned bool // of this outage
	failures  int  // since the last stream that lasted
	badKeys   []string
	troubles  map[*node]*Error // the last of each endpoint, since the last whole block
}

func newWatcher(c *Client, query url.Values, options WatchOptions) *watcher {
	w := &watcher{client: c, query: query, budget: c.budget(0), troubles: map[*node]*Error{}}
	w.lastID, w.lastEventID, w.reportsOutages = options.After, options.After, options.Outages
	return w
}

// run passes events to take. It returns nil once that returns false.
func (w *watcher) run(ctx context.Context, take func(Event) bool) error {
	given := w.client.nodes.given
	for i := rand.N(len(given)); ctx.Err() == nil; i = (i + 1) % len(given) { // A random start spreads the watchers.
		s, trouble := w.open(ctx, given[i])
		if w.hasOpened = w.hasOpened || s != nil; w.hasOpened {
			w.triesInVain++ // A whole block takes this back.
		}
		if s != nil {
			err := w.follow(ctx, s, take)
			if err == nil {
				return nil
			} else if errors.Is(err, errLineTooLong) { // Every node would send the same line.
				return &Error{Kind: ErrUnavailable, Message: given[i].address + ": " + err.Error()}
			}
			trouble = &Error{Kind: ErrUnavailable, Message: quote(err.Error())}
		}
		if ctx.Err() != nil {
			break
		}
		if err := w.noteTrouble(given[i], trouble); err != nil {
			return err
		}
		if w.reportsOutages && !w.isDisconnected && w.triesInVain >= len(given) {
			w.isDisconnected = true
			if !take(Event{Type: EventDisconnected, ID: w.lastEventID, Message: w.report()}) {
				return nil
			}
		}
		if w.failures++; w.failures%len(given) == 0 {
			pause := min(pauseMin<<min(w.rounds()-1, 5), watchPauseMax)
			_ = sleep(ctx, pause-rand.N(pause/2)) // The loop looks at ctx.
		}
	}
	return fmt.Errorf("lockstead: %w%s", ctx.Err(), ifAny(" (%s)", w.report()))
}

// open asks one endpoint for a stream. If the key is refused, it tries the one that is in the key file now.
func (w *watcher) open(ctx context.Context, n *node) (*stream, *Error) {
	if w.lastID != "" {
		w.query.Set("after", w.lastID)
	}
	for {
		key := w.client.credentials.get()
		s, failed := w.client.openStream(ctx, n.address+watchPath+"?"+w.query.Encode(), key, w.openTimeout())
		if failed == nil || failed.Code != "unauthenticated" && failed.Code != "forbidden" {
			return s, failed
		}
		if w.badKeys = append(w.badKeys, key); !w.client.credentials.replace(w.badKeys) {
			return nil, failed
		}
	}
}

// openTimeout is how long a node may take to open a stream. It is short at first, so that a node that hangs doesn't use up
// Client.Timeout, and grows for slow links. The last try is heard out.
func (w *watcher) openTimeout() time.Duration {
	timeout := min(time.Second<<min(w.rounds(), 4), silenceMax)
	if !w.hasOpened && now()+timeout >= w.budget.end() {
		return grace
	}
	return timeout
}

// rounds is how often all endpoints have failed.
func (w *watcher) rounds() int { return w.failures / len(w.client.nodes.given) }

// follow passes on the events of a stream, and closes it. It returns why the stream has ended, or nil if take ended it.
func (w *watcher) follow(ctx context.Context, s *stream, take func(Event) bool) error {
	defer s.close()
	w.badKeys = nil
	opened := now()
	defer func() {
		if now()-opened >= watchPauseMax { // Pauses go on growing if nodes accept and close at once.
			w.failures = 0
		}
	}()
	for lines := bufio.NewReaderSize(s, 16<<10); ; {
		b, err := readBlock(lines)
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
		event, err := b.decode()
		if err != nil {
			return err
		}
		w.lastID, w.hasWarned, w.triesInVain = cmp.Or(b.id, w.lastID), false, 0
		clear(w.troubles)
		if w.isDisconnected {
			w.isDisconnected = false
			if !take(Event{Type: EventReconnected, ID: w.lastEventID}) {
				return nil
			}
		}
		if event == nil {
			continue
		}
		if event.ID, w.lastEventID = w.lastID, w.lastID; !take(*event) {
			return nil
		}
	}
}

// noteTrouble records why an endpoint gives no stream, or no longer. It returns an error if that ends the watch.
func (w *watcher) noteTrouble(n *node, trouble *Error) error {
	if trouble.Kind != ErrUnavailable && trouble.Code != "not_found" {
		return trouble
	}
	w.troubles[n] = trouble
	w.client.logger.Debug("a try has decided nothing", "node", n.address, "path", watchPath, "trouble", trouble.Message)
	switch {
	case w.allEndpoints(func(e *Error) bool { return e.Code == "not_found" }):
		return &Error{Kind: ErrRefused, Code: "not_found", Message: "no node knows the path of the watch: check the paths of the endpoints"}
	case !w.hasOpened && (now() >= w.budget.end() || w.allEndpoints(func(e *Error) bool { return e.misconfigured })):
		return &Error{Kind: ErrUnavailable, Message: "no node could open the watch: " + w.report()}
	case w.hasOpened && !w.hasWarned:
		w.hasWarned = true
		w.client.logger.Warn("a watch was interrupted, and reconnects", "node", n.address, "trouble", trouble.Message)
	}
	return nil
}

// allEndpoints says whether each endpoint has last failed in this way.
func (w *watcher) allEndpoints(failedSo func(*Error) bool) bool {
	return !slices.ContainsFunc(w.client.nodes.given, func(n *node) bool { return w.troubles[n] == nil || !failedSo(w.troubles[n]) })
}

// report says what last went wrong at each endpoint.
func (w *watcher) report() string {
	var troubles []string
	for _, n := range w.client.nodes.given {
		if trouble := w.troubles[n]; trouble != nil {
			troubles = append(troubles, n.address+": "+trouble.Message)
		}
	}
	return strings.Join(troubles, "; ")
}
