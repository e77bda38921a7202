package lockstead

import (
	"context"
	"slices"
	"time"
)

// Terms say what to take: see [Client.With]. The zero value is one exclusive lock.
type Terms struct {
	// Shared takes the lock beside any number of other shared holders, as readers do. Not with Limit or Permits.
	Shared bool
	// Limit makes the lock a semaphore: while you hold it, all holders together take at most this many permits, up to
	// 1,000,000. 0 means that it is no semaphore.
	Limit int
	// Permits is how many permits of Limit you take. 0 means 1.
	Permits int
	// Also names up to 63 further locks. You get all of them or none, with one token and one fence. The other terms apply
	// to each.
	Also []string

	// Schedule makes the lock a job that succeeds once per period. It is a cron expression as in crontab(5), and a sixth
	// field in front is the second. If the period has succeeded already, the error is [ErrAlreadyDone]. Not with the terms
	// above, a keep, Options.Owner or Options.UnlessDone.
	Schedule string
	// Zone is the IANA time zone of Schedule. Empty means that of this host.
	Zone string
	// At picks the period: the latest one that has begun by then. Zero means the time of each call.
	At time.Time

	_ extensible
}

// extensible is the type of a blank field. It makes literals name their fields, so that the struct can get more of them.
type extensible struct{}

// Locker takes locks on certain terms. Get one from [Client.With]. It may be used by several goroutines at once.
type Locker struct {
	client *Client
	terms  Terms
}

// With returns a [Locker] for scheduled jobs, shared locks, semaphores, or several locks at once. If the terms don't go
// together, its calls return [ErrRefused] before anything is sent.
func (c *Client) With(terms Terms) Locker {
	terms.Also = slices.Clone(terms.Also)
	return Locker{client: c, terms: terms}
}

// Lock is [Client.Lock] on the terms of l.
func (l Locker) Lock(ctx context.Context, name string, options Options) (*Lock, error) {
	body, err := l.terms.acquisition(name, options)
	if err != nil {
		return nil, err
	}
	body.purpose = forGuard
	return l.client.lock(ctx, body, l.client.budget(options.Wait))
}

// Grant is a lock that you renew and release yourself.
type Grant struct {
	Name  string   // for [Client.Renew] and [Client.Release], which act on all of Names
	Names []string // Name, and then Terms.Also
	Fence uint64   // It rises with every grant.
	Token string   // a secret

	_ extensible
}

// Acquire is [Client.Acquire] on the terms of l, or [Client.AcquireAs] if the options have an owner. A lock that the owner
// holds on other terms is in the way like anybody else's. It takes no schedule, since [Client.Release] records no result.
func (l Locker) Acquire(ctx context.Context, name string, options Options) (Grant, error) {
	if l.terms.Schedule != "" {
		return Grant{}, argumentError("Acquire can't be used with a Schedule: use Run or Lock")
	}
	body, err := l.terms.acquisition(name, options)
	if err != nil {
		return Grant{}, err
	}
	return l.client.acquireGrant(ctx, body, l.client.budget(options.Wait))
}

func (c *Client) acquireGrant(ctx context.Context, body *acquisition, b budget) (Grant, error) {
	granted, _, err := c.acquire(ctx, body, b)
	if err != nil {
		return Grant{}, err
	}
	held := body.narrowedTo(*granted)
	return Grant{Name: held.Name, Names: held.names(), Fence: granted.Fence, Token: granted.Token}, nil
}

// acquisition checks the terms, and returns the request for them. The cluster checks the other ranges.
func (t Terms) acquisition(name string, options Options) (*acquisition, error) {
	if err := t.check(options); err != nil {
		return nil, err
	}
	job, err := t.jobTerms(options)
	if err != nil {
		return nil, err
	}
	body := &acquisition{Name: name, Also: t.Also, Limit: t.Limit, Permits: t.Permits, job: job}
	body.Labels, body.UnlessDone = options.Labels, options.UnlessDone
	body.TTL, body.Delay = milliseconds(options.TTL), milliseconds(options.Delay)
	body.givenTTL = options.TTL
	if options.Owner != "" {
		body.Owner = &options.Owner
	}
	if t.Shared {
		body.Mode = "shared"
	}
	return body, nil
}

func (t Terms) check(options Options) error {
	switch {
	case t.Limit < 0:
		return argumentError("the limit is %d, but it can't be negative", t.Limit)
	case t.Permits < 0:
		return argumentError("the number of permits is %d, but it can't be negative", t.Permits)
	case t.Shared && (t.Limit > 0 || t.Permits > 0):
		return argumentError("a shared lock has no limit and no permits: set either Shared or Limit")
	case t.Permits > 0 && t.Limit == 0:
		return argumentError("permits need a limit: set Limit too")
	case options.UnlessDone && !t.isExclusive():
		return notExclusiveError("UnlessDone")
	}
	return nil
}

func (t Terms) isExclusive() bool { return !t.Shared && t.Limit == 0 }

// notExclusiveError refuses what is only for work that one program does alone.
func notExclusiveError(what string) error {
	return argumentError("%s needs an exclusive lock, not one that is shared or has a limit", what)
}
