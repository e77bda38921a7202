// A program that follows the manual of 0.8.0. It needs a new cluster at LOCKSTEAD_ENDPOINTS, and lockstead on the PATH.
package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"lockstead"
)

func check(condition bool) {
	if !condition {
		panic("unexpected result")
	}
}

// checkError requires no error if expected is nil.
func checkError(err, expected error) {
	if !errors.Is(err, expected) {
		panic(fmt.Sprintf("expected %v, got %v", expected, err))
	}
}

func must[T any](value T, err error) T {
	checkError(err, nil)
	return value
}

func main() {
	ctx := context.Background()
	client := must(lockstead.New(""))
	short := lockstead.Options{TTL: 5 * time.Second}

	// A held lock is refused.
	kept := must(client.Lock(ctx, "kept", short))
	_, err := client.Lock(ctx, "kept", lockstead.Options{})
	checkError(err, lockstead.ErrHeld)

	// A broken lock is lost. A waiter gets it when its TTL is over.
	broken := must(client.Lock(ctx, "broken", short))
	must(exec.Command("lockstead", "break", "broken", "--fence", fmt.Sprint(broken.Fence), "--reason", "test").Output())
	waiter := must(client.Lock(ctx, "broken", lockstead.Options{Wait: time.Minute}))
	check(waiter.Fence > broken.Fence)
	checkError(waiter.Release(), nil)
	check(broken.Context().Err() != nil)
	check(broken.LostReason() == lockstead.LostNotHolder)
	checkError(broken.Release(), lockstead.ErrNotHolder)

	// The first lock is older than its TTL by now, so only renewals have kept it.
	checkError(kept.Context().Err(), nil)
	checkError(kept.Release(), nil)

	// A released lock is free at once.
	again := must(client.Lock(ctx, "kept", lockstead.Options{}))
	check(again.Fence > kept.Fence)
	checkError(again.Release(), nil)

	// An owner enters its lock again, and holds it until its last guard ends.
	owned := lockstead.Options{Owner: "web-3"}
	outer := must(client.Lock(ctx, "owned", owned))
	inner := must(client.Lock(ctx, "owned", owned))
	check(inner.Fence == outer.Fence)
	checkError(inner.Release(), nil)
	_, err = client.Lock(ctx, "owned", lockstead.Options{})
	checkError(err, lockstead.ErrHeld)
	checkError(outer.Release(), nil)
	checkError(must(client.Lock(ctx, "owned", lockstead.Options{})).Release(), nil)

	// A job runs once in its period.
	runs := 0
	work := func(context.Context, *lockstead.Lock) error {
		runs++
		return nil
	}
	yearly := client.With(lockstead.Terms{Schedule: "@yearly"})
	checkError(yearly.Run(ctx, "job", lockstead.Options{}, work), nil)
	checkError(yearly.Run(ctx, "job", lockstead.Options{}, work), lockstead.ErrAlreadyDone)
	check(runs == 1)
}
