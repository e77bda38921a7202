// A program written against the Go client of 7a86b8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.
package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"strings"
	"time"

	"lockstead"
)

const prefix = "7a86b8b/go/"

// These only have to compile.
var (
	_ = lockstead.WaiterState{AnyOf: []string{}}
	_ = []lockstead.Event{{Type: lockstead.EventDisconnected, Message: ""}, {Type: lockstead.EventReconnected}}
)

var (
	ctx    = context.Background()
	client = must(lockstead.New(""))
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

func main() {
	client.Timeout = 30 * time.Second
	pools()
	owners()
	jobs()
	for event, err := range client.Watch(ctx, prefix+"watched", lockstead.WatchOptions{Outages: true}) {
		check(must(event, err).Type == lockstead.EventState && event.Message == "")
		break
	}
}

func pools() {
	pool := []string{prefix + "b", prefix + "a"}
	first := must(client.LockAnyOf(ctx, pool, plain))
	check(client.RunAnyOf(ctx, pool, plain, func(ctx context.Context, second *lockstead.Lock) error {
		check(first.Name == pool[0] && second.Name == pool[1])
		_, err := client.LockAnyOf(ctx, pool, plain)
		check(fails(lockstead.ErrHeld, err).Lock.Name == pool[0])
		return first.Release()
	}) == nil)

	slots := client.With(lockstead.Terms{Limit: 2})
	first = must(slots.LockAnyOf(ctx, pool, plain))
	var granted lockstead.Grant = must(slots.AcquireAnyOf(ctx, pool, plain))
	check(slots.RunAnyOf(ctx, pool, plain, func(ctx context.Context, third *lockstead.Lock) error {
		check(first.Name == pool[0] && granted.Name == pool[0] && third.Name == pool[1])
		return errors.Join(first.Release(), client.Release(ctx, granted.Name, granted.Token))
	}) == nil)
}

func owners() {
	name, owned := prefix+"owned", lockstead.Options{TTL: time.Minute, Owner: "web-3"}
	outer, inner := must(client.Lock(ctx, name, owned)), must(client.Lock(ctx, name, owned))
	check(inner.Fence == outer.Fence && inner.Release() == nil)
	check(outer.Held() && must(client.GetState(ctx, name)).HolderCount == 1)
	check(client.Release(ctx, name, outer.Token) == nil && !outer.Held())
}

func jobs() {
	name := prefix + "job"
	var begins time.Time = must(client.DeclareJob(ctx, name, "0 3 * * *", "UTC", 90*time.Second))
	job := must(client.GetJob(ctx, name))
	check(begins.UTC().Hour() == 3 && job.LastStart.Fence == 1 && job.OverdueAt.Equal(begins.Add(90*time.Second)))

	endpoint, _, _ := strings.Cut(os.Getenv("LOCKSTEAD_ENDPOINTS"), ",")
	body := strings.NewReader(`{"name": "` + name + `", "reason": "moving"}`)
	check(must(http.Post(endpoint+"/v1/admin/jobs/pause", "application/json", body)).Body.Close() == nil)
	_, err := client.With(lockstead.Terms{Schedule: "0 3 * * *", Zone: "UTC"}).Lock(ctx, name, plain)
	refused := fails(lockstead.ErrAlreadyDone, err)
	check(refused.Paused == "moving" && refused.LastSuccess == nil)
}
