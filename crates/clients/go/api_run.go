package lockstead

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Run takes a lock, runs work under it, and releases it, even if work panics. The context that work gets is cancelled
// with ctx, and when the lock is lost.
//
// The error is that of [Client.Lock], of work or of [Lock.Release]. If the lock was lost, it is also [ErrNotHolder]. A
// release that no node answers is only logged, so [ErrUnavailable] from the lock means that work has not run.
func (c *Client) Run(ctx context.Context, name string, options Options, work func(context.Context, *Lock) error) error {
	return c.RunOnce(ctx, name, 0, options, work)
}

// RunOnce is [Client.Run] for work that is to be done once in a certain time. If work succeeds, nobody gets the lock until
// keep has passed since this program got it. If somebody else has done the work, the wait is over and the error is
// [ErrHeld]. With a keep of 0 it is the same as Run.
//
// If the cluster keeps no lock for so long, the error is [ErrRefused], and work doesn't start.
//
// If ctx has ended when work returns, the work counts as interrupted even if it returns nil. The lock is released, and
// the error is that of ctx. Work that knows it is complete can call [Lock.Keep] itself.
func (c *Client) RunOnce(
	ctx context.Context, name string, keep time.Duration, options Options, work func(context.Context, *Lock) error,
) error {
	return c.With(Terms{}).RunOnce(ctx, name, keep, options, work)
}

// Run is [Client.Run] on the terms of l.
//
// With a schedule it ends the lock with [Lock.Done] if work succeeds, and with [Lock.Fail] if it fails or panics. If ctx
// has ended when work returns, the work counts as interrupted and has failed, even if it returns nil.
func (l Locker) Run(ctx context.Context, name string, options Options, work func(context.Context, *Lock) error) error {
	return l.RunOnce(ctx, name, 0, options, work)
}

// RunOnce is [Client.RunOnce] on the terms of l. A keep needs exclusive terms without a schedule, or the error is
// [ErrRefused].
func (l Locker) RunOnce(
	ctx context.Context, name string, keep time.Duration, options Options, work func(context.Context, *Lock) error,
) error {
	if work == nil {
		return argumentError("work is nil")
	}
	if keep < 0 {
		return argumentError("keep is %v, but it can't be negative", keep)
	}
	if keep > 0 && !l.terms.isExclusive() {
		return notExclusiveError("keep")
	}
	if keep > 0 && l.terms.Schedule != "" {
		return notWithScheduleError("keep")
	}
	options.UnlessDone = options.UnlessDone || keep > 0
	body, err := l.terms.acquisition(name, options)
	if err != nil {
		return err
	}
	b := l.client.budget(options.Wait)
	if err := l.client.checkKeep(ctx, name, keep, b); err != nil {
		return err
	}
	return l.client.run(ctx, body, b, keep, work)
}

// run takes a lock, and runs work under it.
func (c *Client) run(
	ctx context.Context, body *acquisition, b budget, keep time.Duration, work func(context.Context, *Lock) error,
) error {
	body.purpose = forBlock
	lock, err := c.lock(ctx, body, b)
	if err != nil {
		return err
	}
	if ctx.Err() != nil {
		_ = lock.Release() // The work has not begun, so it has no result.
		return fmt.Errorf("lockstead: %w", ctx.Err())
	}
	return lock.run(ctx, keep, work)
}

// run runs work, and ends the lock according to its outcome.
func (l *Lock) run(ctx context.Context, keep time.Duration, work func(context.Context, *Lock) error) error {
	succeed, fail := func() error { return l.keepOr(l.releaseAfterWork, keep) }, l.Release
	if l.hold.isScheduled {
		succeed, fail = l.Done, l.Fail
	}
	defer fail()
	err := work(l.Context(), l)
	if err == nil && (keep > 0 || l.hold.isScheduled) && ctx.Err() != nil && !l.ended.Load() {
		err = fmt.Errorf("lockstead: the work was interrupted, so it doesn't count as done: %w", ctx.Err())
	}
	if err == nil {
		return succeed()
	}
	if lost := fail(); errors.Is(lost, ErrNotHolder) && !errors.Is(err, lost) {
		return errors.Join(err, lost)
	}
	return err
}

// releaseAfterWork reports no outage, because a caller that retries would do the work twice.
func (l *Lock) releaseAfterWork() error {
	err := l.Release()
	if errors.Is(err, ErrUnavailable) {
		l.hold.client.logger.Warn("the work is done, but its lock is not released yet", "lock", l.Name, "error", err)
		return nil
	}
	return err
}
