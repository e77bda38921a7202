// A program written against the Go client of 4c4eb8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.
package main

import (
	"context"
	"errors"
	"time"

	"lockstead"
)

const name = "4c4eb8b/go/lock"

// These only have to compile.
var (
	_ = []lockstead.Option{lockstead.Key(""), lockstead.CA("")}
	_ = lockstead.Error{Kind: lockstead.ErrUnavailable, Message: ""}
	_ = lockstead.Holder{Key: "", AcquiredAt: time.Time{}, Cooldown: &lockstead.Cooldown{Why: "", Reason: ""}}
	_ = lockstead.LockInfo{Waiters: []lockstead.Waiter{{Owner: "", WaitingMS: int64(0), Labels: nil}}}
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

func main() {
	ctx, client := context.Background(), must(lockstead.New(""))
	client.Timeout = 30 * time.Second
	options := lockstead.Options{TTL: time.Minute, Wait: time.Second, Owner: "web-3", Delay: time.Second}
	options.Labels = map[string]string{"why": "test"}
	lock := must(client.Lock(ctx, name, options))
	check(lock.Name == name && lock.Held() && lock.ValidFor() > 0 && lock.Context().Err() == nil)
	check(must(client.AcquireAs(ctx, name, "web-3", time.Minute)) == lock.Token)
	_, err := client.Acquire(ctx, name, time.Minute, 0)
	held := fails(lockstead.ErrHeld, err)
	check(held.Holders[0].Fence == lock.Fence && held.ExpiresIn > 0)
	holder := must(client.Get(ctx, name)).Holders[0]
	check(holder.Labels["why"] == "test" && holder.Owner == "web-3" && holder.Mode == "exclusive" && holder.ExpiresInMS > 0)
	listed := ""
	for info, err := range client.List(ctx, "4c4eb8b/go/") {
		listed += must(info, err).Name
	}
	check(listed == name && lock.Release() == nil)

	token := must(client.Acquire(ctx, name, time.Minute, time.Second))
	check(client.Renew(ctx, name, token, 2*time.Minute) == nil && client.Release(ctx, name, token) == nil)
	fails(lockstead.ErrNotHolder, client.Renew(ctx, name, token, 0))
	_, err = client.Acquire(ctx, name, time.Millisecond, 0)
	check(fails(lockstead.ErrRefused, err).Code == "invalid_ttl")

	lock = must(client.Lock(ctx, name, lockstead.Options{}))
	check(must(client.Break(ctx, name, lock.Fence, "test", true)) == 0)
	fails(lockstead.ErrNotHolder, lock.Release())
	check(must(client.Lock(ctx, name, lockstead.Options{})).Keep(10*time.Minute) == nil)
	_, err = client.Lock(ctx, name, lockstead.Options{Wait: time.Minute, UnlessDone: true})
	check(fails(lockstead.ErrHeld, err).Holders[0].Done)
}
