// A program written against the Go client of d2658352. It needs a new cluster at LOCKSTEAD_ENDPOINTS.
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

const name = "d2658352/go/paused"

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

func pause() {
	endpoint, _, _ := strings.Cut(os.Getenv("LOCKSTEAD_ENDPOINTS"), ",")
	body := strings.NewReader(`{"name": "` + name + `", "reason": "the sale is on"}`)
	response := must(http.Post(endpoint+"/v1/admin/locks/pause", "application/json", body))
	check(response.StatusCode == http.StatusOK && response.Body.Close() == nil)
}

// A refusal tells a paused lock from one that is only held.
func main() {
	ctx, client := context.Background(), must(lockstead.New(""))
	client.Timeout = 30 * time.Second
	plain := lockstead.Options{TTL: time.Minute}
	whyPaused := func() string {
		_, err := client.Lock(ctx, name, plain)
		var refusal *lockstead.Error
		check(errors.Is(err, lockstead.ErrHeld) && errors.As(err, &refusal))
		return refusal.Paused
	}

	holder := must(client.Lock(ctx, name, plain))
	check(whyPaused() == "")
	pause()
	check(whyPaused() == "the sale is on")
	check(holder.Release() == nil)
	check(whyPaused() == "the sale is on")
}
