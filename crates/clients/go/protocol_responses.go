package lockstead

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// answer is the body of a success. Unknown fields and values are fine, since the nodes may be newer than this client.
type answer interface {
	// isWhole says whether it has the fields that the call needs. If not, it decides nothing.
	isWhole() bool
}

// decode returns a body as an answer of type T, or nil if it is something else.
func decode[T answer](text []byte) answer {
	var decoded *T
	if json.Unmarshal(text, &decoded) != nil || decoded == nil || !(*decoded).isWhole() {
		return nil
	}
	return *decoded
}

// isLength says whether a number of milliseconds is present, and small enough for arithmetic with time.Duration.
func isLength(ms *int64) bool { return ms != nil && 0 <= *ms && *ms <= Forever.Milliseconds()/4 }

// lease is the answer to a renewal.
type lease struct {
	TTL       *int64 `json:"ttl_ms"`
	ExpiresIn *int64 `json:"expires_in_ms"`
	Waited    int64  `json:"waited_ms"`
}

func (l lease) isWhole() bool {
	return isLength(l.TTL) && *l.TTL > 0 && isLength(l.ExpiresIn) && isLength(&l.Waited)
}

// deadline is until when to count on the lock. It counts from the moment before the request was sent, since the answer
// may have taken any time. The margin is for clocks that don't run at the same rate.
func (l lease) deadline(sent time.Duration) time.Duration {
	margin := max(*l.TTL/100+l.Waited/1000, 10)
	return sent + time.Duration(l.Waited+*l.ExpiresIn-margin)*time.Millisecond
}

// grant is the answer to an acquire.
type grant struct {
	lease
	Name  string `json:"name"`
	Token string `json:"token"`
	Fence uint64 `json:"fence"`

	Period     time.Time `json:"period"`
	NextPeriod time.Time `json:"next_period"`
	Warnings   *[]string `json:"warnings"` // A slice would make every grant take a larger allocation.
}

func (g grant) isWhole() bool { return g.lease.isWhole() && g.Token != "" && g.Fence > 0 }

// declared is the answer to the declaration of a job.
type declared struct {
	NextPeriod time.Time `json:"next_period"`
	Warnings   []string  `json:"warnings"`
}

func (d declared) isWhole() bool { return !d.NextPeriod.IsZero() }

// released is the answer to a release.
type released struct {
	Name string `json:"name"`
}

func (r released) isWhole() bool { return r.Name != "" }

// cancelled is the answer to a cancel.
type cancelled struct{}

func (cancelled) isWhole() bool { return true }

// broken is the answer to a break.
type broken struct {
	FreeIn *int64 `json:"free_in_ms"`
}

func (b broken) isWhole() bool { return isLength(b.FreeIn) }

// found is the answer to a get.
type found LockState

func (f found) isWhole() bool {
	if f.Name == "" || f.Holders == nil || f.HolderCount < len(f.Holders) {
		return false
	}
	return !slices.ContainsFunc(f.Holders, func(h HolderState) bool { return h.Fence == 0 || h.Permits == 0 })
}

// page is the answer to a list.
type page struct {
	Locks []found `json:"locks"`
	Next  string  `json:"next"`
}

func (p page) isWhole() bool {
	return p.Locks != nil && !slices.ContainsFunc(p.Locks, func(f found) bool { return !f.isWhole() })
}

// live is the answer to /livez. Only its headers matter.
type live struct{}

func (live) isWhole() bool { return true }

// decodeError returns the error in a response, or nil if the response doesn't have the form of Lockstead's errors.
func decodeError(status int, text []byte) *Error {
	var body struct {
		Error struct {
			Code, Message string
			LockState
			HoldOffMS    int64 `json:"hold_off_ms"`
			RetryAfterMS int64 `json:"retry_after_ms"`

			Period        time.Time `json:"period"`
			HolderPeriod  time.Time `json:"holder_period"`
			NextPeriod    time.Time `json:"next_period"`
			LastSuccess   *JobRun   `json:"last_success"`
			OtherSchedule string    `json:"other_schedule"`
			LateMS        int64     `json:"late_ms"`
			Warnings      []string  `json:"warnings"`

			Paused    *struct{ Reason string }
			UseNumber *int64          `json:"use_number"`
			Max       json.RawMessage // One that is no int64 must not spoil the error.
		}
	}
	if status < 400 || json.Unmarshal(text, &body) != nil || body.Error.Code == "" {
		return nil
	}
	refused := &Error{Kind: ErrRefused, Code: body.Error.Code}
	_ = json.Unmarshal(body.Error.Max, &refused.max) // It stays 0 after an error.
	refused.Message = unprintable.ReplaceAllString(body.Error.Message, "?")
	refused.warnings = body.Error.Warnings
	switch {
	case status >= 500 || status == http.StatusRequestTimeout:
		refused.Kind = ErrUnavailable
		unchanged := []string{"no_leader", "catching_up", "overloaded", "request_timeout"}
		refused.unsure = !slices.Contains(unchanged, refused.Code)
		if refused.Code == "overloaded" {
			refused.retryAfter = time.Duration(min(max(body.Error.RetryAfterMS, 0), grace.Milliseconds())) * time.Millisecond
		}
	case refused.Code == "not_holder":
		refused.Kind = ErrNotHolder
	case refused.Code == "other_use":
		refused.useNumber = body.Error.UseNumber
	case refused.Code == "done", refused.Code == "held" && body.Error.HoldOffMS == 0: // Or nobody has it: after a restore.
		refused.Kind, refused.Lock = ErrHeld, body.Error.LockState
		refused.Period, refused.HolderPeriod = body.Error.Period, body.Error.HolderPeriod
	case refused.Code == "already_done":
		refused.Kind, refused.LastSuccess = ErrHeld, body.Error.LastSuccess
		refused.Period, refused.NextPeriod = body.Error.Period, body.Error.NextPeriod
		refused.otherSchedule, refused.late = body.Error.OtherSchedule, time.Duration(body.Error.LateMS)*time.Millisecond
	}
	if pause := body.Error.Paused; pause != nil && refused.Kind == ErrHeld {
		refused.Paused = cmp.Or(pause.Reason, "no reason was given")
	}
	return refused
}
