package lockstead

import (
	"context"
	"errors"
	"sync"
)

// lateReleasesMin is how many of the newest notes are always kept. There are at most twice as many.
const lateReleasesMin = 10_000

// lateReleases notes the releases of this process that may still reach the cluster. Until one does, an acquire with the
// hold's owner gets the same token, and the release would end that hold under its new caller.
//
//  1. A release is noted before it is sent, unless its hold is known to have no owner. So none has a job's result.
//  2. A note is dropped only if the call that made it is answered. After a repeat it stays, because another acquire may
//     have been granted the token before that.
type lateReleases struct {
	mu           sync.Mutex
	newer, older map[lateRelease]bool
}

// lateRelease includes the name, because the answer for a wrong name says nothing about the token.
type lateRelease struct{ name, token string }

var processLateReleases lateReleases

// add notes a release, and says whether the note is new.
func (all *lateReleases) add(release lateRelease) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	isNew := !all.newer[release] && !all.older[release]
	if all.newer == nil || len(all.newer) >= lateReleasesMin {
		all.older = all.newer
		all.newer = map[lateRelease]bool{}
	}
	all.newer[release] = true
	return isNew
}

func (all *lateReleases) remove(release lateRelease) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.newer, release)
	delete(all.older, release)
}

// find returns a release that could end the hold with these names and this token.
func (all *lateReleases) find(names []string, token string) (lateRelease, bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, name := range names {
		if release := (lateRelease{name, token}); all.newer[release] || all.older[release] {
			return release, true
		}
	}
	return lateRelease{}, false
}

// releaseNoted releases a token whose hold may have an owner.
func (c *Client) releaseNoted(ctx context.Context, name, token string) error {
	release := lateRelease{name, token}
	isNew := processLateReleases.add(release)
	err := c.release(ctx, name, token)
	if isNew && (err == nil || errors.Is(err, ErrNotHolder)) {
		processLateReleases.remove(release)
	}
	return err
}

// repeatRelease sends a late release again, in the time of the acquire that got its token. Once that is answered, the
// token is gone for good, and no other copy can do harm.
func (c *Client) repeatRelease(ctx context.Context, release lateRelease, b budget) error {
	inFlight := processRegistry.beginBareRelease(c, release.name, release.token)
	defer processRegistry.endRelease(inFlight)
	_, err := c.tries(releaseRequest(byToken{name: release.name, token: release.token}), b).call(ctx)
	var failed *Error
	switch {
	case errors.As(err, &failed) && failed.Kind == ErrUnavailable:
		return &Error{Kind: ErrUnavailable, Message: "an earlier release of the lock has to be answered first: " + failed.Message}
	case err != nil && !errors.Is(err, ErrNotHolder):
		return err
	case now() >= b.end():
		return &Error{Kind: ErrUnavailable, Message: "an earlier release of the lock has used up the time: try again"}
	}
	return nil
}
