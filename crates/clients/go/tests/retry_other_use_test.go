package lockstead_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

// acquireTwice returns a token whose release needs a use number.
func acquireTwice(t *testing.T, client *lockstead.Client, name string) (token string) {
	t.Helper()
	for range 2 {
		var err error
		if token, err = client.AcquireAs(t.Context(), name, t.Name(), 0); err != nil {
			t.Fatal(err)
		}
	}
	return token
}

func TestCancelledReleaseIsNotRepeatedAfterItHasReturned(t *testing.T) {
	t.Parallel()
	table, returned := newCluster(), make(chan struct{})
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "release" {
			<-returned
		}
		table.answer(w, r)
	}).URL)
	token := acquireTwice(t, client, t.Name())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := client.Release(ctx, t.Name(), token); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	close(returned)
	eventually(t, "the release arrives", func() bool { return table.count("release") > 0 })
	if again, err := client.AcquireAs(t.Context(), t.Name(), t.Name(), 0); err != nil || again != token {
		t.Error("the lock was released: ", err)
	}
}

func TestReleaseIsRepeatedAfterOtherUseInABatch(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var isRefusedInABatch atomic.Bool
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		for _, member := range r.members() {
			if member.Op == "release" && member.UseNumber != table.grant(member.Name).useNumber {
				isRefusedInABatch.Store(true)
			}
		}
		table.answerAny(w, r)
	}).URL)
	client.Timeout = time.Minute
	eventually(t, "a batch has such a release", func() bool {
		tokens := map[string]string{}
		for i := range 32 {
			name := fmt.Sprint(t.Name(), i)
			tokens[name] = acquireTwice(t, client, name)
		}
		var callers sync.WaitGroup
		for name, token := range tokens {
			callers.Go(func() {
				if err := client.Release(t.Context(), name, token); err != nil || table.grant(name).fence != 0 {
					t.Error("the lock was not released: ", err)
				}
			})
		}
		callers.Wait()
		return isRefusedInABatch.Load() || t.Failed()
	})
}
