package lockstead

import (
	"context"
	"iter"
	"net/url"
)

// WatchOptions are the settings of [Client.Watch] and [Client.WatchPrefix].
type WatchOptions struct {
	// Renewals asks for [EventRenewed] too.
	Renewals bool
	// Outages asks for [EventDisconnected] and [EventReconnected] too.
	Outages bool
	// After is the ID of the last event that you have handled in an earlier watch of the same locks. The watch resumes
	// after it if it can, and otherwise begins with [EventState].
	After string

	_ extensible
}

// EventType says what has happened.
type EventType string

// The types of events. Those that only a newer cluster knows are skipped.
const (
	EventState    EventType = "state"    // Event.Holds replaces all that you knew. It may come again at any time.
	EventHeld     EventType = "held"     // The lock was granted, or its owner has replaced the labels.
	EventRenewed  EventType = "renewed"  // only with WatchOptions.Renewals
	EventDone     EventType = "done"     // The work is done, and the hold only keeps others from the lock.
	EventCooldown EventType = "cooldown" // The holder has lost the lock, which stays taken for a while.
	EventEnded    EventType = "ended"    // The hold is gone.

	// These two come only with WatchOptions.Outages. They have no holds, and the ID of the event before.
	EventDisconnected EventType = "disconnected" // Every endpoint was tried in vain, so what you know may be out of date.
	EventReconnected  EventType = "reconnected"  // A node answers again. What you have missed follows.
)

// Event is the state of the watched locks, one change, or the start or end of an outage.
type Event struct {
	Type  EventType
	ID    string // opaque, for WatchOptions.After
	Holds []Hold // EventState: all holds, none if the locks are free
	Hold  Hold   // a change: the whole hold as it is now

	Message string `json:",omitempty"` // EventDisconnected: what went wrong at each endpoint

	_ extensible
}

// Hold is one holder of one lock. Name and Fence identify it. A holder of several locks has one hold for each.
type Hold struct {
	HolderState
	Name string `json:"name"`
	// Why is set in [EventEnded]: "released", "expired", "given_back", "broken" or "cooldown_over". A newer cluster may
	// have more values.
	Why string `json:"why,omitempty"`

	_ extensible
}

// Watch returns the state of a lock, and then each change. A watch informs and may lag: only holding the lock, or a
// fence, protects anything.
//
// Each loop over the result has a connection of its own, which closes when you leave the loop or ctx ends. Events are
// read only as fast as you take them.
//
// If no node opens the stream within Client.Timeout, the error is [ErrUnavailable]. Once one has, the watch reconnects
// and resumes by itself for ever. An error ends it: that of ctx, or [ErrRefused], as when the key was revoked.
func (c *Client) Watch(ctx context.Context, name string, options WatchOptions) iter.Seq2[Event, error] {
	if name == "" {
		return func(yield func(Event, error) bool) {
			yield(Event{}, argumentError("the name is empty: to watch all locks, use WatchPrefix"))
		}
	}
	return c.watch(ctx, "name", name, options)
}

// WatchPrefix is [Client.Watch] for all locks whose names begin with prefix, which may be empty. If they have more than
// 10,000 holds, the error is [ErrRefused].
func (c *Client) WatchPrefix(ctx context.Context, prefix string, options WatchOptions) iter.Seq2[Event, error] {
	return c.watch(ctx, "prefix", prefix, options)
}

func (c *Client) watch(ctx context.Context, parameter, value string, options WatchOptions) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		query := url.Values{parameter: {value}}
		if options.Renewals {
			query.Set("renewals", "true")
		}
		w := newWatcher(c, query, options)
		if err := w.run(ctx, func(event Event) bool { return yield(event, nil) }); err != nil {
			yield(Event{}, err)
		}
	}
}
