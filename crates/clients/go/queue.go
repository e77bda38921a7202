package lockstead

import (
	"container/heap"
	"time"
)

// queue is a list of holds, each with a moment. The earliest comes first. The zero value is empty.
type queue struct {
	entries []entry
	places  map[*hold]int
}

type entry struct {
	hold *hold
	at   time.Duration
}

// set adds a hold, or moves it to another moment.
func (q *queue) set(h *hold, at time.Duration) {
	q.remove(h)
	heap.Push(q, entry{h, at})
}

func (q *queue) remove(h *hold) {
	if place, isQueued := q.places[h]; isQueued {
		heap.Remove(q, place)
	}
}

func (q *queue) has(h *hold) bool {
	_, isQueued := q.places[h]
	return isQueued
}

// earliest returns the first moment, or Forever if the queue is empty.
func (q *queue) earliest() time.Duration {
	if len(q.entries) == 0 {
		return Forever
	}
	return q.entries[0].at
}

// take removes and returns the first hold. The queue must not be empty.
func (q *queue) take() *hold { return heap.Pop(q).(entry).hold }

// The other methods are for package heap.

func (q *queue) Len() int           { return len(q.entries) }
func (q *queue) Less(i, j int) bool { return q.entries[i].at < q.entries[j].at }

func (q *queue) Swap(i, j int) {
	q.entries[i], q.entries[j] = q.entries[j], q.entries[i]
	q.places[q.entries[i].hold], q.places[q.entries[j].hold] = i, j
}

func (q *queue) Push(pushed any) {
	if q.places == nil {
		q.places = map[*hold]int{}
	}
	q.places[pushed.(entry).hold] = len(q.entries)
	q.entries = append(q.entries, pushed.(entry))
}

func (q *queue) Pop() any {
	last := len(q.entries) - 1
	popped := q.entries[last]
	q.entries[last], q.entries = entry{}, q.entries[:last]
	delete(q.places, popped.hold)
	return popped
}
