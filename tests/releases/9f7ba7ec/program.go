// A program written against the Go client of 9f7ba7ec. It needs a new cluster at LOCKSTEAD_ENDPOINTS.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"lockstead"
)

const prefix = "9f7ba7ec/go/"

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

func operate(verb string, body map[string]any) {
	endpoint, _, _ := strings.Cut(os.Getenv("LOCKSTEAD_ENDPOINTS"), ",")
	text := bytes.NewReader(must(json.Marshal(body)))
	response := must(http.Post(endpoint+"/v1/admin/locks/"+verb, "application/json", text))
	check(response.StatusCode == http.StatusOK && response.Body.Close() == nil)
}

func main() {
	client.Timeout = 30 * time.Second
	pauses()
	losses()
	burst()
}

// A paused lock counts as held, and a pool passes it over.
func pauses() {
	name := prefix + "paused"
	holder := must(client.Lock(ctx, name, plain))
	operate("pause", map[string]any{"name": name, "reason": "the sale is on"})
	check(holder.Release() == nil)

	standby := lockstead.Options{Wait: 100 * time.Millisecond, Labels: map[string]string{"standby": "true"}}
	_, err := client.Lock(ctx, name, standby)
	check(errors.Is(err, lockstead.ErrHeld) && strings.Contains(err.Error(), "the sale is on"))
	other := must(client.LockAnyOf(ctx, []string{name, name + "/2"}, plain))
	check(other.Name == name+"/2" && other.Release() == nil)
	operate("resume", map[string]any{"name": name})
	check(must(client.Lock(ctx, name, plain)).Release() == nil)
}

// The error for a lost lock says how it has ended.
func losses() {
	name := prefix + "broken"
	lock := must(client.Lock(ctx, name, plain))
	operate("break", map[string]any{"name": name, "fence": lock.Fence, "reason": "it hangs", "holder_is_dead": true})
	err := lock.Release()
	check(errors.Is(err, lockstead.ErrNotHolder) && strings.Contains(err.Error(), "it hangs"))
}

// The client holds callers back, but serves them all.
func burst() {
	var callers sync.WaitGroup
	for number := range 100 {
		callers.Add(1)
		go func() {
			defer callers.Done()
			check(must(client.Lock(ctx, prefix+"burst/"+strconv.Itoa(number), plain)).Release() == nil)
		}()
	}
	callers.Wait()
}
