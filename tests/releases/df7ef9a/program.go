// A program written against the Go client of df7ef9a. It needs a new cluster at LOCKSTEAD_ENDPOINTS.
package main

import (
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"slices"
	"time"

	"lockstead"
)

const prefix = "df7ef9a/go/"

// Programs may write literals of these types without the names of the fields. go vet allows that only for local types.
type (
	options  lockstead.Options
	lockInfo lockstead.LockInfo
	holder   lockstead.Holder
	cooldown lockstead.Cooldown
	waiter   lockstead.Waiter
)

// These only have to compile.
var (
	_ = options{time.Minute, 0, false, "", 0, nil}
	_ = lockInfo{"", nil, nil}
	_ = holder{0, "", "", "", time.Time{}, 0, nil, nil, false}
	_ = cooldown{"", ""}
	_ = waiter{"", 0, nil}
	_ = lockstead.WatchOptions{} == lockstead.WatchOptions{Renewals: true, After: ""}
	_ = lockstead.Job{} == lockstead.Job{LastStart: lockstead.JobRun{DurationMS: int64(0), Host: ""}, OverdueAt: time.Time{}}
	_ = lockstead.WaiterState{Waiter: lockstead.Waiter{}, Mode: "", Names: nil, Permits: 0, Limit: 0}
	_ = lockstead.Event{Type: lockstead.EventCooldown, Hold: lockstead.Hold{HolderState: lockstead.HolderState{}}}
	_ = []lockstead.LostReason{lockstead.LostExpired, lockstead.LostWrongCluster}
)

var (
	ctx    = context.Background()
	client = must(lockstead.New("", lockstead.Logger(slog.New(slog.NewTextHandler(io.Discard, nil)))))
	plain  = lockstead.Options{TTL: time.Minute}
)

func check(condition bool) {
	if !condition {
		panic("unexpected result")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func fails(kind, err error) (details *lockstead.Error) {
	check(errors.Is(err, kind) && errors.As(err, &details))
	return details
}

func succeed(ctx context.Context, lock *lockstead.Lock) error {
	check(lock.Held())
	return ctx.Err()
}

func main() {
	client.Timeout = 30 * time.Second
	_, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile("no-such-file"))
	check(err != nil)
	closures()
	terms()
	jobs()
	watch()
}

func closures() {
	name, errFailed := prefix+"closures", errors.New("the work failed")
	check(client.Run(ctx, name, plain, succeed) == nil)
	check(errors.Is(client.RunOnce(ctx, name, time.Hour, plain, func(context.Context, *lockstead.Lock) error {
		return errFailed
	}), errFailed))
	fails(lockstead.ErrNotHolder, client.Run(ctx, name, plain, func(ctx context.Context, lock *lockstead.Lock) error {
		check(lock.LostReason() == "")
		must(client.Break(ctx, name, lock.Fence, "test", true))
		err := lock.Release()
		check(lock.LostReason() == lockstead.LostNotHolder)
		return err
	}))
	check(client.RunOnce(ctx, name, time.Hour, plain, succeed) == nil)
	again := client.With(lockstead.Terms{}).RunOnce(ctx, name, time.Hour, plain, succeed)
	check(fails(lockstead.ErrHeld, again).Holders[0].Done)
}

func terms() {
	name := prefix + "terms/semaphore"
	var semaphore lockstead.Locker = client.With(lockstead.Terms{Limit: 3, Permits: 2})
	lock := must(semaphore.Lock(ctx, name, plain))
	held := fails(lockstead.ErrHeld, semaphore.Run(ctx, name, plain, succeed))
	check(held.Lock.Name == name && held.Lock.HolderCount == 1 && held.Lock.PermitsTaken == 2)
	var state lockstead.LockState = must(client.GetState(ctx, name))
	check(state.Holders[0].Permits == 2 && state.Holders[0].Limit == 3 && len(state.Waiters) == 0)
	fails(lockstead.ErrRefused, lock.Keep(time.Hour))
	check(lock.Release() == nil)

	names := []string{prefix + "terms/a", prefix + "terms/b"}
	readers := client.With(lockstead.Terms{Shared: true, Also: names[1:]})
	lock = must(readers.Lock(ctx, names[0], plain))
	var granted lockstead.Grant = must(readers.Acquire(ctx, names[0], plain))
	check(slices.Equal(lock.Names(), names) && slices.Equal(granted.Names, names) && granted.Fence > lock.Fence)
	holders := 0
	for state, err := range client.ListStates(ctx, prefix+"terms/") {
		holders += must(state, err).HolderCount
		check(slices.Equal(state.Holders[0].Names, names) && state.Holders[0].Mode == "shared")
	}
	check(holders == 4 && client.Release(ctx, granted.Name, granted.Token) == nil && lock.Release() == nil)
}

func jobs() {
	name, at := prefix+"job", time.Now().Add(-time.Minute)
	hourly := client.With(lockstead.Terms{Schedule: "0 * * * *", Zone: "UTC", At: at})
	check(must(client.GetJob(ctx, name)) == nil)
	lock := must(hourly.Lock(ctx, name, plain))
	period := at.Truncate(time.Hour)
	check(lock.Period.Equal(period) && lock.NextPeriod.Equal(period.Add(time.Hour)))
	held := fails(lockstead.ErrHeld, hourly.Run(ctx, name, plain, succeed))
	check(held.Period.Equal(period) && held.HolderPeriod.Equal(period))
	check(must(client.GetJob(ctx, name)).Running && lock.Fail() == nil)
	second := must(hourly.Lock(ctx, name, plain))
	check(second.Done() == nil)
	done := fails(lockstead.ErrAlreadyDone, hourly.Run(ctx, name, plain, succeed))
	check(errors.Is(done, lockstead.ErrHeld) && done.LastSuccess.Fence == second.Fence && done.NextPeriod.After(period))
	job := must(client.GetJob(ctx, name))
	check(job.Name == name && job.Schedule == "0 * * * *" && job.Zone == "UTC" && !job.Overdue && job.NextPeriod.After(period))
	check(job.DonePeriod.Equal(period) && job.LastFailure.Fence == lock.Fence && job.LastSuccess.Period.Equal(period))
	check(job.LastStart.Fence == second.Fence && !job.LastStart.StartedAt.IsZero())
}

// expect returns the next event of a type. It skips states, since one may come at any time.
func expect(next func() (lockstead.Event, error, bool), wanted lockstead.EventType) lockstead.Event {
	for {
		event, err, _ := next()
		if must(event, err).Type == wanted {
			return event
		}
		check(event.Type == lockstead.EventState)
	}
}

func watch() {
	name := prefix + "watched"
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	next, stop := iter.Pull2(client.Watch(ctx, name, lockstead.WatchOptions{Renewals: true}))
	defer stop()
	check(len(expect(next, lockstead.EventState).Holds) == 0)
	token := must(client.Acquire(ctx, name, time.Minute, 0))
	held := expect(next, lockstead.EventHeld)
	check(held.Hold.Name == name && held.Hold.Fence > 0 && held.ID != "")
	check(client.Renew(ctx, name, token, time.Hour) == nil && client.Release(ctx, name, token) == nil)
	expect(next, lockstead.EventRenewed)
	ended := expect(next, lockstead.EventEnded)
	check(ended.Hold.Why == "released")
	check(client.RunOnce(ctx, name, time.Hour, plain, succeed) == nil)

	resumed, stopResumed := iter.Pull2(client.Watch(ctx, name, lockstead.WatchOptions{After: ended.ID}))
	defer stopResumed()
	expect(resumed, lockstead.EventHeld)
	check(expect(resumed, lockstead.EventDone).Hold.Done)
	all, stopAll := iter.Pull2(client.WatchPrefix(ctx, name, lockstead.WatchOptions{}))
	defer stopAll()
	check(expect(all, lockstead.EventState).Holds[0].Name == name)
}
