package lockstead_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

const emptyState = "event: state\ndata: {\"holds\":[]}\nid: 1\n\n"

// script serves one response after the other, and then the last again. It returns its address and counts the requests.
func script(t *testing.T, responses ...http.HandlerFunc) (string, *atomic.Int64) {
	count := new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Lockstead-Cluster", "ours")
		responses[min(int(count.Add(1)), len(responses))-1](w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL, count
}

// streams sends each chunk on its own.
func streams(chunks ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for _, chunk := range chunks {
			io.WriteString(w, chunk)
			w.(http.Flusher).Flush()
		}
	}
}

func refuses(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"error":{"code":%q,"message":"no"}}`, code)
	}
}

// untilError returns the events of a watch in words, and the error that ends it.
func untilError(watch iter.Seq2[lockstead.Event, error]) (events []string, last error) {
	for event, err := range watch {
		if last = err; err == nil {
			events = append(events, strings.TrimSpace(fmt.Sprintln(event.Type, event.ID, event.Hold.Name, event.Hold.Why)))
		}
	}
	return events, last
}

func TestAWatchReadsAnyChunksAndSkipsWhatItDoesNotKnow(t *testing.T) {
	text := emptyState + ": alive\nid: 2\n\nevent: new\ndata: ?\nid: 3\n\n" +
		"event:ended\r\ndata: {\"name\":\"é\u2028x\",\r\ndata: \"fence\":7,\"why\":\"new\"}\r\nid: 4\r\n\r\n"
	var chunks []string
	for i := range len(text) {
		chunks = append(chunks, text[i:i+1])
	}
	address, _ := script(t, streams(chunks...), refuses(403, "forbidden"))
	events, err := untilError(connect(t, address).Watch(t.Context(), "a", lockstead.WatchOptions{}))
	if !slices.Equal(events, []string{"state 1", "ended 4 é\u2028x new"}) || !errors.Is(err, lockstead.ErrRefused) {
		t.Fatalf("%q, %v", events, err)
	}
}

func TestAWatchResumesAfterTheLastWholeBlockAndWarnsOnce(t *testing.T) {
	asked := make(chan string, 1)
	address, _ := script(t,
		streams(emptyState, ": alive\nid: 2\n\n", "event: held\ndata: {\"name\":\"a\",\"fence\":1}\nid: 3\n"),
		refuses(429, "overloaded"),
		streams("event: held\ndata: {}\nid: 4\n\n"),
		streams("event: end\ndata: {}\n\n", emptyState),
		func(w http.ResponseWriter, r *http.Request) {
			asked <- r.URL.RawQuery
			refuses(401, "unauthenticated")(w, r)
		})
	var log bytes.Buffer
	client := connect(t, address, lockstead.Logger(slog.New(slog.NewTextHandler(&log, nil))))
	events, err := untilError(client.WatchPrefix(t.Context(), "", lockstead.WatchOptions{Renewals: true, After: "0"}))
	if !slices.Equal(events, []string{"state 1"}) || strings.Count(log.String(), "WARN") != 1 || len(asked) == 0 {
		t.Fatalf("%q, %v, %s", events, err, &log)
	}
	if query := <-asked; query != "after=2&prefix=&renewals=true" {
		t.Fatal(query)
	}
}

func TestAWatchClosesItsConnectionWhenItIsStopped(t *testing.T) {
	closed := make(chan struct{}, 1)
	address, _ := script(t, func(w http.ResponseWriter, r *http.Request) {
		streams(emptyState+emptyState)(w, r)
		<-r.Context().Done()
		closed <- struct{}{}
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	watch := connect(t, address).Watch(ctx, "a", lockstead.WatchOptions{})
	for range watch {
		break
	}
	<-closed
	next, stop := iter.Pull2(watch)
	defer stop()
	next()
	cancel()
	<-closed
	if _, err, _ := next(); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestAWatchPassesANodeThatHangs(t *testing.T) {
	hangsOnce := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	address, _ := script(t, hangsOnce, streams(emptyState), refuses(403, "forbidden"))
	client := connect(t, address)
	client.Timeout = 5 * time.Second
	if events, err := untilError(client.Watch(t.Context(), "a", lockstead.WatchOptions{})); len(events) != 1 {
		t.Fatal(events, err)
	}
}

func TestAWatchSaysWhyItFails(t *testing.T) {
	endless := streams(slices.Repeat([]string{strings.Repeat("x", 1<<20)}, 129)...)
	for _, c := range []struct {
		name     string
		response http.HandlerFunc
		kind     error
		message  string
	}{
		{"", streams(emptyState), lockstead.ErrRefused, "the name is empty"},
		{"a", refuses(404, "not_found"), lockstead.ErrRefused, "check the paths of the endpoints"},
		{"a", refuses(200, "page"), lockstead.ErrUnavailable, "not from a Lockstead node"},
		{"a", endless, lockstead.ErrUnavailable, "longer than 128 MiB"},
	} {
		address, count := script(t, c.response)
		client := connect(t, address)
		client.Timeout = 100 * time.Millisecond
		_, err := untilError(client.Watch(t.Context(), c.name, lockstead.WatchOptions{}))
		if !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.message) || count.Load() > 4 {
			t.Errorf("expected %q, got %v after %d requests", c.message, err, count.Load())
		}
	}
}

func TestAWatchReportsEachOutageOnceIfAsked(t *testing.T) {
	down, held := refuses(503, "no_leader"), "event: held\ndata: {\"name\":\"a\",\"fence\":1}\nid: 3\n\n"
	for outages, want := range map[bool][]string{
		true:  {"state 1", "disconnected 1", "reconnected 1", "held 3 a", "disconnected 3", "reconnected 3"},
		false: {"state 1", "held 3 a"},
	} {
		address, _ := script(t,
			down, down, // No stream has been open yet.
			streams(emptyState), down, streams(": alive\nid: 2\n\n"), // One endpoint still serves.
			down, streams("event: held\n"), down, down, streams(held),
			streams(), streams(), streams(": alive\n\n"), refuses(403, "forbidden"))
		watch := connect(t, address+"/one,"+address+"/two").Watch(t.Context(), "a", lockstead.WatchOptions{Outages: outages})
		events, err := untilError(func(yield func(lockstead.Event, error) bool) {
			for event, err := range watch {
				namesBoth := strings.Contains(event.Message, "/one: ") && strings.Contains(event.Message, "/two: ")
				if namesBoth != (event.Type == lockstead.EventDisconnected) {
					t.Errorf("%+v", event)
				}
				yield(event, err)
			}
		})
		if !slices.Equal(events, want) {
			t.Errorf("%q, %v", events, err)
		}
	}
}
