package lockstead_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"lockstead"
)

// expectNoGoroutineLeft runs work, and waits until all goroutines that it has started have ended.
func expectNoGoroutineLeft(t *testing.T, work func()) {
	t.Helper()
	pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) { work() })
	begun := time.Now()
	eventually(t, "no goroutine is left", func() bool {
		var profile bytes.Buffer
		_ = pprof.Lookup("goroutine").WriteTo(&profile, 1)
		return !strings.Contains(profile.String(), t.Name()+`"`)
	})
	if time.Since(begun) > 20*time.Second {
		t.Error("the goroutines have ended only when their connections timed out")
	}
}

func TestCloseLeavesNoGoroutine(t *testing.T) {
	t.Parallel()
	client := connect(t, serve(t, newCluster().answer).URL)
	expectNoGoroutineLeft(t, func() {
		if err := errors.Join(take(t, client, "a", lockstead.Options{}).Release(), client.Close()); err != nil {
			t.Error(err)
		}
	})
}

func TestCloseEndsTheRepeatsOfAnUnansweredRelease(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "release" {
			panic(http.ErrAbortHandler)
		}
		table.answer(w, r)
	}).URL)
	client.Timeout = time.Second
	expectNoGoroutineLeft(t, func() {
		lock := take(t, client, "a", lockstead.Options{})
		if err := lock.Release(); !errors.Is(err, lockstead.ErrUnavailable) {
			t.Error(err)
		}
		client.Close()
	})
}

func TestCloseEndsNoLockAndTheClientStaysUsable(t *testing.T) {
	t.Parallel()
	table := newCluster()
	isDown := make(chan struct{}, 1)
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if len(isDown) > 0 {
			w.Header().Set("Lockstead-Cluster", "ours")
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"error":{"code":"no_leader","message":"no"}}`)
			return
		}
		table.answer(w, r)
	}).URL)
	client.Timeout = time.Second
	lock := take(t, client, "a", lockstead.Options{TTL: 8 * time.Second})
	client.Close()
	before := table.count("renew")
	eventually(t, "the lock is renewed", func() bool { return table.count("renew") > before })

	isDown <- struct{}{}
	if err := lock.Release(); !errors.Is(err, lockstead.ErrUnavailable) {
		t.Error(err)
	}
	<-isDown
	eventually(t, "the release is repeated", func() bool { return table.grant("a").fence == 0 })
}
