package lockstead

import (
	"cmp"
	"fmt"
	"time"
)

// Holder is who has a lock.
type Holder struct {
	Fence       uint64            `json:"fence"`
	Owner       string            `json:"owner,omitempty"`
	Key         string            `json:"key,omitempty"` // the name of the key that it was taken with
	Mode        string            `json:"mode"`
	AcquiredAt  time.Time         `json:"acquired_at"` // by the leader's clock
	ExpiresInMS int64             `json:"expires_in_ms"`
	Labels      map[string]string `json:"metadata"`
	Cooldown    *Cooldown         `json:"cooldown"` // nil as long as the holder has the lock
	Done        bool              `json:"done"`     // Its work is done, and it only keeps others from the lock.
}

func (h Holder) expiresIn() time.Duration { return time.Duration(h.ExpiresInMS) * time.Millisecond }

// who names the holder's program and machine.
func (h Holder) who() string {
	who := cmp.Or(h.Labels["program"], ifAny("%q", h.Owner), "an unnamed client")
	who += ifAny(" on %s", h.Labels["host"]) + ifAny(" (pid %s)", h.Labels["pid"])
	return unprintable.ReplaceAllString(who, "?")
}

// inWords says who has a lock, and since when or until when.
func (h Holder) inWords() string {
	who := h.who()
	text := fmt.Sprintf("the lock is held by %s since %s", who, h.AcquiredAt.Format(time.RFC3339))
	freeIn := h.expiresIn().Truncate(time.Second)
	if h.Cooldown != nil {
		text = fmt.Sprintf("the lock was lost by %s; free in %v", who, freeIn)
	} else if h.Done {
		text = fmt.Sprintf("the work was done by %s; free in %v", who, freeIn)
	}
	return text
}

// Cooldown says why a holder has lost its lock, which stays taken for Holder.ExpiresInMS more.
type Cooldown struct {
	Why    string `json:"why"` // "expired" or "broken"
	Reason string `json:"reason,omitempty"`
}

// Waiter is who waits for a lock.
type Waiter struct {
	Owner     string            `json:"owner,omitempty"`
	WaitingMS int64             `json:"waiting_ms"`
	Labels    map[string]string `json:"metadata"`
}

// LockState says who has a lock and who waits for it, and on which terms.
type LockState struct {
	Name         string        `json:"name"`
	Holders      []HolderState `json:"holders"`           // the oldest first, at most 100
	HolderCount  int           `json:"holder_count"`      // including those that Holders leaves out
	PermitsTaken int           `json:"permits_taken"`     // by all holders together
	Waiters      []WaiterState `json:"waiters,omitempty"` // the first 100 in their order; only GetState fills it

	_ extensible
}

// HolderState is who has a lock, and on which terms. The Mode of a semaphore is "shared".
type HolderState struct {
	Holder
	Names   []string `json:"names"`           // all locks that it took together, sorted
	Permits int      `json:"permits"`         // how many it takes of each
	Limit   int      `json:"limit,omitempty"` // 1 if it is exclusive, 0 if there is no limit

	_ extensible
}

// WaiterState is who waits for a lock, and on which terms. The fields mean the same as in [HolderState].
type WaiterState struct {
	Waiter
	Mode    string   `json:"mode"`
	Names   []string `json:"names"`
	Permits int      `json:"permits"`
	Limit   int      `json:"limit,omitempty"`
	AnyOf   []string `json:"any_of,omitempty"` // the pool, if it waits for one; Names then has only this lock

	_ extensible
}

// describeHeld completes an ErrHeld, and puts the lock and its holders into the message. The code already_done comes
// without a name: then the lock is the one that was asked for.
func (e *Error) describeHeld(asked string) {
	e.Lock.Name = cmp.Or(e.Lock.Name, asked)
	for _, holder := range e.Lock.Holders {
		e.ExpiresIn = max(e.ExpiresIn, holder.expiresIn())
	}
	if len(e.Lock.Holders) > 0 {
		e.Message = e.Lock.inWords()
	}
	e.Message = fmt.Sprintf("%q: %s", e.Lock.Name, e.Message)
}

// inWords says in one line who has a lock. It needs at least one holder.
func (s LockState) inWords() string {
	oldest := s.Holders[0]
	if s.HolderCount <= 1 {
		return oldest.inWords()
	}
	limit, permits := 0, ""
	for _, holder := range s.Holders {
		if holder.Limit > 0 && (limit == 0 || holder.Limit < limit) {
			limit = holder.Limit
		}
	}
	if limit > 0 {
		permits = fmt.Sprintf(" (%d of %d permits)", s.PermitsTaken, limit)
	}
	return fmt.Sprintf("the lock has %d holders%s; the oldest is %s", s.HolderCount, permits, oldest.who())
}
