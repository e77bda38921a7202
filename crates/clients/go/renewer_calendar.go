package lockstead

import (
	"math/bits"
	"time"
)

const (
	// slotBits makes a calendar longer than its TTLs, with 64 to 128 slots between two renewals.
	slotBits = 9
	// shareUnit is one renewal per slot, in calendar.shares.
	shareUnit = 1 << 20
)

// calendar counts the renewals that are planned for each slot of time, for holds whose TTLs differ by less than a factor
// of two. It spreads holds that were taken together, or that were renewed together after an outage.
//
//  1. A renewal only ever moves to an earlier slot.
//  2. It moves only out of a slot that has a quarter more than the mean, and a whole batch on top. So holds that are spread
//     keep their pace, a few hundred holds stay together, and a cluster that can't keep up gets no additional renewals.
type calendar struct {
	shares int64                // the mean number of renewals per slot, in shareUnit
	slots  [1 << slotBits]int32 // a ring
}

// calendars has a calendar for each length of a TTL in bits.
type calendars [64]*calendar

func (all *calendars) of(ttl time.Duration) *calendar {
	c := &all[bits.Len64(uint64(ttl))]
	if *c == nil {
		*c = new(calendar)
	}
	return *c
}

// slotShift is the logarithm of the length of a slot.
func slotShift(ttl time.Duration) int { return max(bits.Len64(uint64(ttl))-slotBits, 0) }

// count adds holds with this TTL to the mean, or takes them out.
func (c *calendar) count(ttl time.Duration, holds int64) {
	c.shares += holds * shareUnit / max(int64(ttl/4>>slotShift(ttl)), 1)
}

// book returns the latest moment from earliest to latest that has room, or else the one that is least crowded. The caller
// takes 1 off the slot when the renewal is no longer planned.
func (c *calendar) book(ttl, earliest, latest time.Duration) (at time.Duration, slot *int32) {
	shift, room := slotShift(ttl), int32(c.shares*5/4/shareUnit)+batchOperationsMax
	slotAt := func(at time.Duration) *int32 { return &c.slots[uint64(at>>shift)%uint64(len(c.slots))] }
	at, slot = latest, slotAt(latest)
	for other := latest - 1<<shift; *slot >= room && other >= earliest; other -= 1 << shift {
		// Crowded slots are compared by whole batches, so that the holds of a batch stay together.
		if count := *slotAt(other); count < room || count/batchOperationsMax < *slot/batchOperationsMax {
			at, slot = other, slotAt(other)
		}
	}
	*slot++
	return at, slot
}
