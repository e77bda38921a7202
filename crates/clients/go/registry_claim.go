package lockstead

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
)

// claim is what an acquire asks for, in the form in which the cluster compares it. Acquires with the same claim get the
// same token if they have an owner.
type claim struct {
	owner          string   // or empty
	names          []string // sorted
	permits, limit int      // An exclusive lock is 1 of 1, and a shared one is 1 of any number.
	isPool         bool     // It asks for any one of the names.
}

func (a *acquisition) claim() claim {
	c := claim{names: a.names(), permits: cmp.Or(a.Permits, 1), limit: cmp.Or(a.Limit, 1), isPool: a.AnyOf != nil}
	slices.Sort(c.names)
	if a.Mode == "shared" {
		c.limit = math.MaxInt
	}
	if a.Owner != nil {
		c.owner = *a.Owner
	}
	return c
}

// sharesTokenWith says whether both have the same owner and the same terms.
func (c claim) sharesTokenWith(other claim) bool {
	return c.owner != "" && c.owner == other.owner && c.permits == other.permits && c.limit == other.limit &&
		slices.Equal(c.names, other.names)
}

// fitsBeside says whether the cluster could grant one lock of the claim while these holds last.
func (c claim) fitsBeside(holds []*hold, name string) bool {
	permits, limit, counted := c.permits, c.limit, map[string]bool{}
	for _, h := range holds {
		if counted[h.token] || !slices.Contains(h.claim.names, name) {
			continue
		}
		if c.owner != "" && c.owner == h.claim.owner { // An owner has at most one hold of a lock.
			return c.sharesTokenWith(h.claim)
		}
		permits, limit, counted[h.token] = permits+h.claim.permits, min(limit, h.claim.limit), true
	}
	return len(counted) == 0 || permits <= limit
}

// holdKey is the key under which the context of a lock has its hold.
type holdKey struct{}

// innermostHold returns the hold from whose context ctx descends, or nil.
func innermostHold(ctx context.Context) *hold {
	h, _ := ctx.Value(holdKey{}).(*hold)
	return h
}

// warnIfWaitingForItself looks at the locks from whose contexts ctx descends, since Go doesn't identify goroutines.
func (c *Client) warnIfWaitingForItself(ctx context.Context, asked claim) {
	var own []*hold
	for h := innermostHold(ctx); h != nil; h = h.outer {
		if c.mayShareClusterWith(h.client) && h.isHeld() {
			own = append(own, h)
		}
	}
	if asked.isPool {
		if !slices.ContainsFunc(asked.names, func(name string) bool { return asked.fitsBeside(own, name) }) {
			c.loggerOrDefault().Warn(fmt.Sprintf("every lock of the pool with %q is already held by this context, "+
				"which now waits for itself", asked.names[0]))
		}
		return
	}
	for _, name := range asked.names {
		if asked.fitsBeside(own, name) {
			continue
		}
		// The program may hang for ever, and nothing else would say why.
		c.loggerOrDefault().Warn(fmt.Sprintf("the lock %q is already held by this context, which now waits for itself; "+
			"give both calls the same owner and terms to nest them", name))
		return
	}
}

// mayShareClusterWith is false only if both clients know their clusters, and these differ.
func (c *Client) mayShareClusterWith(other *Client) bool {
	ours, theirs := c.cluster.Load(), other.cluster.Load()
	return ours == nil || theirs == nil || ours == theirs
}
