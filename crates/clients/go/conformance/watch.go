package main

import (
	"context"
	"iter"

	"lockstead"
)

// watch is the one watch of a driver. It is read only during next.
type watch struct {
	pull func() (lockstead.Event, error, bool)
	stop func()
}

func (w *watch) open(ctx context.Context, client *lockstead.Client, r request) {
	w.close()
	after, _ := r.After.(string)
	options := lockstead.WatchOptions{Renewals: r.Renewals, Outages: r.Outages, After: after}
	if r.Prefix != nil {
		w.pull, w.stop = iter.Pull2(client.WatchPrefix(ctx, *r.Prefix, options))
	} else {
		w.pull, w.stop = iter.Pull2(client.Watch(ctx, r.Name, options))
	}
}

func (w *watch) next() (answer, error) {
	event, err, _ := w.pull()
	said := answer{"type": event.Type, "id": event.ID}
	switch event.Type {
	case lockstead.EventState:
		said["holds"] = event.Holds
	case lockstead.EventDisconnected, lockstead.EventReconnected:
		said["message"] = event.Message
	default:
		said["hold"] = event.Hold
	}
	return said, err
}

func (w *watch) close() {
	if w.stop != nil {
		w.stop()
	}
}
