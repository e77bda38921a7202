// A program written against the Go client of 5900ee15. It needs a new cluster at LOCKSTEAD_ENDPOINTS.
package main

import (
	"context"
	"errors"
	"io"
	"time"

	"lockstead"
)

const name = "5900ee15/go/closed"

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

// Close ends no lock, and the client stays usable.
func main() {
	ctx, client := context.Background(), must(lockstead.New(""))
	client.Timeout = 30 * time.Second
	plain := lockstead.Options{TTL: time.Minute}
	var closer io.Closer = client

	holder := must(client.Lock(ctx, name, plain))
	check(closer.Close() == nil)
	_, err := client.Lock(ctx, name, plain)
	check(errors.Is(err, lockstead.ErrHeld))
	check(holder.Release() == nil)
	check(must(client.Lock(ctx, name, plain)).Release() == nil)
	check(closer.Close() == nil && closer.Close() == nil)
}
