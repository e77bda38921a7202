package lockstead

import (
	"container/heap"
	"time"
)

// holdHeap is a priority queue of holds, each with a moment. The earliest comes first.
//
// The holds of one batch get the same moments, one after the other. So the heap has runs of such holds, and stays small.
type holdHeap struct {
	link   int // which of a hold's links it uses. Of the heaps with one link, a hold is in at most one.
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
	heap        *holdHeap
	at          time.Duration
	first, last *hold
	index       int // in the heap
}

// link is the place of a hold in a heap. It is zero if the hold has none.
type link struct {
	run            *run
	previous, next *hold
}

// set adds a hold, or moves it to another moment.
func (hh *holdHeap) set(h *hold, at time.Duration) {
	h.unlink(hh.link)
	if hh.newest == nil || hh.newest.at != at {
		hh.newest = &run{heap: hh, at: at, first: h}
		heap.Push(&hh.runs, hh.newest)
	} else {
		hh.newest.last.links[hh.link].next = h
	}
	h.links[hh.link], hh.newest.last = link{run: hh.newest, previous: hh.newest.last}, h
	hh.len++
}

// earliest returns the first moment, or Forever if the heap is empty.
func (hh *holdHeap) earliest() time.Duration {
	if len(hh.runs) == 0 {
		return Forever
	}
	return hh.runs[0].at
}

// first returns the first hold. The heap must not be empty.
func (hh *holdHeap) first() *hold { return hh.runs[0].first }

func (h *hold) isLinked(which int) bool { return h.links[which].run != nil }

// unlink takes a hold out of the heap that uses this link, if any.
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
	hh := l.run.heap
	if hh.len--; l.run.first == nil {
		heap.Remove(&hh.runs, l.run.index)
		if hh.newest == l.run {
			hh.newest = nil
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
