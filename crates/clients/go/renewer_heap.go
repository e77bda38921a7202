package lockstead

import (
	"container/heap"
	"time"
)

// queue is a list of holds, each with a moment. The earliest comes first.
//
// The holds of one batch get the same moments, one after the other. So the heap has runs of such holds, and stays small.
type queue struct {
	link   int // which of a hold's links it uses. Of the queues with one link, a hold is in at most one.
	runs   runs
	newest *run // or nil
	len    int
}

const (
	deadlineLink = iota
	dueLink
	dueSoonLink
	linkCount
)

// run is a list of holds with the same moment. It is never empty.
type run struct {
	queue       *queue
	at          time.Duration
	first, last *hold
	index       int // in the heap
}

// link is the place of a hold in a queue. It is zero if the hold has none.
type link struct {
	run            *run
	previous, next *hold
}

// set adds a hold, or moves it to another moment.
func (q *queue) set(h *hold, at time.Duration) {
	h.unlink(q.link)
	if q.newest == nil || q.newest.at != at {
		q.newest = &run{queue: q, at: at, first: h}
		heap.Push(&q.runs, q.newest)
	} else {
		q.newest.last.links[q.link].next = h
	}
	h.links[q.link], q.newest.last = link{run: q.newest, previous: q.newest.last}, h
	q.len++
}

// earliest returns the first moment, or Forever if the queue is empty.
func (q *queue) earliest() time.Duration {
	if len(q.runs) == 0 {
		return Forever
	}
	return q.runs[0].at
}

// first returns the first hold. The queue must not be empty.
func (q *queue) first() *hold { return q.runs[0].first }

func (h *hold) isLinked(which int) bool { return h.links[which].run != nil }

// unlink takes a hold out of the queue that uses this link, if any.
func (h *hold) unlink(which int) {
	l := h.links[which]
	if l.run == nil {
		return
	}
	h.links[which] = link{}
	if l.previous == nil {
		l.run.first = l.next
	} else {
		l.previous.links[which].next = l.next
	}
	if l.next == nil {
		l.run.last = l.previous
	} else {
		l.next.links[which].previous = l.previous
	}
	q := l.run.queue
	if q.len--; l.run.first == nil {
		heap.Remove(&q.runs, l.run.index)
		if q.newest == l.run {
			q.newest = nil
		}
	}
}

// runs is a heap for package heap.
type runs []*run

func (r runs) Len() int           { return len(r) }
func (r runs) Less(i, j int) bool { return r[i].at < r[j].at }

func (r runs) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].index, r[j].index = i, j
}

func (r *runs) Push(pushed any) {
	pushed.(*run).index = len(*r)
	*r = append(*r, pushed.(*run))
}

func (r *runs) Pop() any {
	last := len(*r) - 1
	popped := (*r)[last]
	(*r)[last], *r = nil, (*r)[:last]
	return popped
}
