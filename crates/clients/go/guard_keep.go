package lockstead

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// keptMin is the shortest time for which the cluster lets a lock be held.
const keptMin = 100 * time.Millisecond

// checkKeep asks the cluster whether it keeps locks for so long. A node checks the length of a renewal before its token,
// so a renewal with a token that nobody has finds that out and changes nothing.
func (c *Client) checkKeep(ctx context.Context, name string, keep time.Duration, b budget) error {
	if keep < keptMin || keep <= time.Duration(c.longestKeep.Load()) {
		return nil
	}
	body := byToken{name: name, token: strings.Repeat("0", 32), ttlMS: milliseconds(keep), done: true}
	_, err := c.newRetryLoop(renewRequest(body), b).call(ctx)
	var refused *Error
	switch {
	case !errors.As(err, &refused), refused.Kind == ErrUnavailable:
		return err
	case refused.Code == "invalid_ttl":
		return keepError(keep, refused, "")
	case refused.Kind == ErrNotHolder:
		for {
			longest := c.longestKeep.Load()
			if int64(keep) <= longest || c.longestKeep.CompareAndSwap(longest, int64(keep)) {
				return nil
			}
		}
	}
	return nil // The acquire meets any other refusal too, and reports it.
}

// keep marks the work as done, and prolongs the lock until length after its grant. It tries while the lock is valid.
func (h *hold) keep(length, validFor time.Duration) error {
	deadline := now() + validFor
	keepFor := func(left time.Duration) error {
		body := byToken{name: h.name, token: h.token, ttlMS: milliseconds(left), done: true}
		_, err := h.whileHeld(renewRequest(body), deadline-now()).call(context.Background())
		return err
	}
	err := keepFor(max(length-(now()-h.granted), keptMin))
	var refused *Error
	if !errors.As(err, &refused) || refused.Code != "invalid_ttl" {
		return err
	}
	// The work is done, so the other machines must not start it now.
	longest := longestTTL(refused)
	if longest == 0 {
		longest = h.ttl
	}
	if err := keepFor(longest); err != nil {
		return err
	}
	return keepError(length, refused, fmt.Sprintf(" The work counts as done for %v instead.", longest))
}

// longestTTL returns the limit that an invalid_ttl names, or 0.
func longestTTL(refused *Error) time.Duration {
	if !isLength(&refused.max) {
		return 0
	}
	return time.Duration(refused.max) * time.Millisecond
}

func keepError(keep time.Duration, refused *Error, consequence string) *Error {
	limit := "the longest ttl of this cluster"
	if longest := longestTTL(refused); longest > 0 {
		limit += ", " + longest.String()
	}
	return &Error{Kind: ErrRefused, Code: refused.Code, Message: fmt.Sprintf(
		"keep is %v, which is more than %s.%s To allow more, start the nodes with a higher --ttl-max-ms", keep, limit, consequence)}
}
