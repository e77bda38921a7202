package lockstead_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"lockstead"
)

// Programs may compare locks, or use them as keys.
var _ map[lockstead.Lock]bool

// answering returns a client of a node that gives the same answer to every call.
func answering(t *testing.T, status int, body string) *lockstead.Client {
	return connect(t, serve(t, func(w http.ResponseWriter, r call) {
		w.Header().Set("Lockstead-Cluster", "ours")
		if r.Op != "livez" {
			w.WriteHeader(status)
		}
		io.WriteString(w, body)
	}).URL)
}

func TestWrongTermsAreRefusedBeforeAnythingIsSent(t *testing.T) {
	node := serve(t, newCluster().answer)
	client := connect(t, node.URL)
	work := func(context.Context, *lockstead.Lock) error { return nil }
	for _, test := range []struct {
		terms lockstead.Terms
		keep  time.Duration
		want  string
	}{
		{lockstead.Terms{Limit: -1}, 0, "limit is -1"},
		{lockstead.Terms{Limit: 4, Permits: -1}, 0, "permits is -1"},
		{lockstead.Terms{Shared: true, Limit: 4}, 0, "Shared or Limit"},
		{lockstead.Terms{Permits: 2}, time.Hour, "need a limit"},
		{lockstead.Terms{Limit: 4}, time.Hour, "keep"},
	} {
		err := client.With(test.terms).RunOnce(t.Context(), "a", test.keep, lockstead.Options{}, work)
		if !errors.Is(err, lockstead.ErrRefused) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
	if count := node.connections.Load(); count > 0 {
		t.Errorf("got %d connections", count)
	}
}

func TestSharedLockIsNotKept(t *testing.T) {
	locks := newCluster()
	readers := connect(t, serve(t, locks.answer).URL).With(lockstead.Terms{Shared: true})
	lock, err := readers.Lock(t.Context(), "a", lockstead.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Keep(time.Hour); !errors.Is(err, lockstead.ErrRefused) || locks.grant("a").done {
		t.Errorf("got %v, %+v", err, locks.grant("a"))
	}
	if err := lock.Release(); err != nil || locks.grant("a").fence != 0 {
		t.Errorf("got %v, %+v", err, locks.grant("a"))
	}
}

func TestHeldNamesTheLockAndItsOldestHolder(t *testing.T) {
	for fields, want := range map[string]string{
		`"name":"b\n","holders":[]`: `"b\n": others wait`,
		`"name":"a","holder_count":1,"holders":[{"fence":1,"owner":"old","acquired_at":"2026-01-02T03:04:05Z"}]`:                  `"a": the lock is held by "old" since 2026-01-02T03:04:05Z`,
		`"name":"b","holder_count":150,"permits_taken":150,"holders":[{"owner":"old","permits":1,"limit":null}]`:                  `"b": the lock has 150 holders; the oldest is "old"`,
		`"name":"b","holder_count":2,"permits_taken":3,"holders":[{"owner":"old","permits":2,"limit":8},{"permits":1,"limit":4}]`: `"b": the lock has 2 holders (3 of 4 permits); the oldest is "old"`,
	} {
		client := answering(t, 409, `{"error":{"code":"held","message":"others wait",`+fields+`}}`)
		_, err := client.Acquire(t.Context(), "a", 0, 0)
		if !errors.Is(err, lockstead.ErrHeld) || err.Error() != "lockstead: "+want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestLockWithoutItsCountOrTermsDecidesNothing(t *testing.T) {
	for _, body := range []string{
		`{"name":"a","holders":[{"fence":1,"permits":1}]}`,
		`{"name":"a","holder_count":1,"holders":[{"fence":1}]}`,
	} {
		client := answering(t, 200, body)
		client.Timeout = 0
		if state, err := client.GetState(t.Context(), "a"); !errors.Is(err, lockstead.ErrUnavailable) {
			t.Errorf("%s: got %+v, %v", body, state, err)
		}
	}
}
