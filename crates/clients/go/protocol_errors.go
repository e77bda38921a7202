package lockstead

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The kinds of errors, for [errors.Is]. For the details, use [errors.As] with an [*Error].
var (
	// ErrHeld means that somebody else has the lock or waits for it, or that it is paused: see Error.Paused.
	ErrHeld = errors.New("lockstead: somebody else has the lock")
	// ErrAlreadyDone means that this period of a scheduled job, or a later one, has succeeded, or that the job is paused:
	// see Error.Paused. Such an error is also [ErrHeld], which is its Kind.
	ErrAlreadyDone = errors.New("lockstead: the job is already done")
	// ErrNotHolder means that the lock isn't yours any more: it has expired, was released or was broken. Somebody else
	// may have it, so stop what it protects.
	ErrNotHolder = errors.New("lockstead: the lock is not yours any more")
	// ErrRefused means that the request is wrong, or that the cluster grants no locks now. Error.Message says why.
	ErrRefused = errors.New("lockstead: the request was refused")
	// ErrUnavailable means that no node could decide in time. The request may still have taken effect, unless the message
	// says that nothing was sent.
	ErrUnavailable = errors.New("lockstead: the cluster can't be reached")
)

// Error is what a call returns if it fails, unless its context has ended.
type Error struct {
	Kind    error  // ErrHeld, ErrNotHolder, ErrRefused or ErrUnavailable
	Code    string // the code of the HTTP interface, such as "invalid_ttl"; empty if no node has decided
	Message string

	ExpiresIn time.Duration // ErrHeld: when the last of Lock.Holders loses the lock if nobody renews it; 0 if that isn't known
	Lock      LockState     // ErrHeld: the lock that is in the way; it has no holders if others wait for a free one

	Period       time.Time // ErrHeld, with a schedule: the period that was asked for
	HolderPeriod time.Time // ErrHeld, with a schedule: the period that the holder runs; zero if it runs none
	NextPeriod   time.Time // ErrAlreadyDone: when the period after Period begins
	LastSuccess  *JobRun   // ErrAlreadyDone: who ran the job, and when; nil if it is paused
	Paused       string    // ErrHeld: why an operator has paused the lock or the job; empty if neither is paused

	otherSchedule string        // ErrAlreadyDone: the expression in the job's record, if it differs
	late          time.Duration // ErrAlreadyDone: how far into Period the request was
	retryAfter    time.Duration // ErrUnavailable: for how long an overloaded node asks to be left alone
	unsure        bool          // ErrUnavailable: the request may have taken effect all the same
	stranger      bool          // ErrUnavailable: what answers there is no node
	isLocal       bool          // ErrUnavailable: this process lacks file descriptors, which says nothing about the node
	misconfigured bool          // ErrUnavailable: the scheme is wrong, or the certificate is not trusted
	max           int64         // ErrRefused: the highest value that the refused field may have, or 0
	useNumber     *int64        // ErrRefused: the hold's use number, if other_use has named one
	warnings      []string      // ErrHeld: about the schedule or the zone
}

func (e *Error) Error() string { return "lockstead: " + e.Message }

// Unwrap returns the kind.
func (e *Error) Unwrap() error { return e.Kind }

// Is lets [errors.Is] find [ErrAlreadyDone].
func (e *Error) Is(target error) bool { return target == ErrAlreadyDone && e.Code == "already_done" }

// argumentError refuses a call before anything is sent.
func argumentError(format string, values ...any) error {
	return &Error{Kind: ErrRefused, Message: fmt.Sprintf(format, values...)}
}

// explainTTL adds the likely cause to the refusal of a tiny TTL.
func explainTTL(err error, ttl time.Duration) error {
	if err == nil || ttl <= 0 || ttl >= time.Millisecond {
		return err
	}
	if refused := new(Error); errors.As(err, &refused) && refused.Code == "invalid_ttl" {
		refused.Message += fmt.Sprintf(". A time.Duration of %[1]d is %[1]d ns: for seconds, write %[1]d*time.Second", int64(ttl))
	}
	return err
}

// ifAny formats a text, unless it is empty.
func ifAny(format, text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf(format, text)
}

// unprintable is what could steer a terminal.
var unprintable = regexp.MustCompile(`[\pC\p{Zl}\p{Zp}]`)

const quotedBytesMax = 300

// secrets matches keys, tokens and request ids. A proxy may echo the request in its error.
var secrets = regexp.MustCompile(`(lsk_|eyJ)[!-~]+|[0-9a-f]{32}`)

// quote makes a text from outside fit for messages and logs.
func quote(text string) string {
	const lookedAtMax = 16 * quotedBytesMax // The cut must not show half of a secret.
	text = secrets.ReplaceAllString(text[:min(len(text), lookedAtMax)], "[secret]")
	if len(text) > quotedBytesMax {
		text = text[:quotedBytesMax] + "..."
	}
	return unprintable.ReplaceAllString(strings.ToValidUTF8(text, ""), "?")
}
