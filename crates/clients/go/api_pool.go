package lockstead

import (
	"context"
	"slices"
)

// LockAnyOf is [Client.Lock] for any one lock of a pool: 1 to 64 different names, in order of preference. You get the
// first that is free, or else wait for whichever becomes free first. Lock.Name says which one you got.
//
// If none is free until the wait is over, the error is [ErrHeld], and describes the first. Options.Owner and
// Options.UnlessDone can't be used with a pool.
func (c *Client) LockAnyOf(ctx context.Context, pool []string, options Options) (*Lock, error) {
	return c.With(Terms{}).LockAnyOf(ctx, pool, options)
}

// RunAnyOf is [Client.Run] for any one lock of a pool: see [Client.LockAnyOf].
func (c *Client) RunAnyOf(ctx context.Context, pool []string, options Options, work func(context.Context, *Lock) error) error {
	return c.With(Terms{}).RunAnyOf(ctx, pool, options, work)
}

// LockAnyOf is [Client.LockAnyOf] on the terms of l. A limit applies to each lock of the pool. Terms.Also and
// Terms.Schedule can't be used with a pool.
func (l Locker) LockAnyOf(ctx context.Context, pool []string, options Options) (*Lock, error) {
	body, err := l.terms.poolAcquisition(pool, options)
	if err != nil {
		return nil, err
	}
	body.purpose = forGuard
	return l.client.lock(ctx, body, l.client.budget(options.Wait))
}

// RunAnyOf is [Client.RunAnyOf] on the terms of l.
func (l Locker) RunAnyOf(ctx context.Context, pool []string, options Options, work func(context.Context, *Lock) error) error {
	if work == nil {
		return argumentError("work is nil")
	}
	body, err := l.terms.poolAcquisition(pool, options)
	if err != nil {
		return err
	}
	return l.client.run(ctx, body, l.client.budget(options.Wait), 0, work)
}

// AcquireAnyOf is [Locker.Acquire] for any one lock of a pool: see [Locker.LockAnyOf]. Renew and release it by Grant.Name.
func (l Locker) AcquireAnyOf(ctx context.Context, pool []string, options Options) (Grant, error) {
	body, err := l.terms.poolAcquisition(pool, options)
	if err != nil {
		return Grant{}, err
	}
	return l.client.acquireGrant(ctx, body, l.client.budget(options.Wait))
}

// poolAcquisition is acquisition for a pool.
func (t Terms) poolAcquisition(pool []string, options Options) (*acquisition, error) {
	switch {
	case len(pool) == 0:
		return nil, argumentError("the pool is empty: it needs at least one name")
	case len(t.Also) > 0:
		return nil, notWithPoolError("Also")
	case t.Schedule != "":
		return nil, notWithPoolError("Schedule")
	case options.Owner != "":
		return nil, notWithPoolError("Owner")
	case options.UnlessDone:
		return nil, notWithPoolError("UnlessDone")
	}
	body, err := t.acquisition(pool[0], options)
	if err != nil {
		return nil, err
	}
	body.AnyOf = slices.Clone(pool) // A clean-up may send it after the call has returned.
	return body, nil
}

func notWithPoolError(what string) error {
	return argumentError("%s can't be used with a pool", what)
}
