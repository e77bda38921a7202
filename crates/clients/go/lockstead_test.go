package lockstead

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// asked is what a node was asked.
type asked struct {
	path string
	body acquisitionFields
}

// oneNode returns a client of a single node, and what this is asked. Its answers are those of the test; it is silent if the
// status is 0.
func oneNode(t *testing.T, answer func(r asked) (status int, text string)) (*Client, <-chan asked) {
	requests := make(chan asked, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" {
			fmt.Fprint(w, `{"status":"live"}`)
			return
		}
		asked := asked{path: r.URL.Path}
		if err := json.NewDecoder(r.Body).Decode(&asked.body); err != nil {
			t.Error(err)
		}
		requests <- asked
		status, text := answer(asked)
		if status == 0 {
			<-r.Context().Done()
			return
		}
		w.Header().Set("Lockstead-Cluster", "c")
		w.WriteHeader(status)
		fmt.Fprint(w, text)
	}))
	t.Cleanup(server.Close)
	client, err := New(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return client, requests
}

func granted(ttl int64) string {
	return fmt.Sprintf(`{"name":"a","token":"t","fence":1,"ttl_ms":%d,"expires_in_ms":%d,"waited_ms":0}`, ttl, ttl)
}

func TestDeadline(t *testing.T) {
	for _, test := range []struct {
		ttl, waited int64
		want        time.Duration
	}{
		{30_000, 0, 29_700 * time.Millisecond},
		{500, 0, 490 * time.Millisecond},
		{2_000, 20_000, 21_960 * time.Millisecond},
	} {
		if got := (lease{&test.ttl, &test.ttl, test.waited}).deadline(time.Hour); got != time.Hour+test.want {
			t.Errorf("%+v: got %v, want %v", test, got-time.Hour, test.want)
		}
	}
}

func TestAnswerThatComesTooLateIsAskedForAgain(t *testing.T) {
	var wasAsked atomic.Bool
	client, requests := oneNode(t, func(asked) (int, string) {
		if !wasAsked.Swap(true) {
			time.Sleep(150 * time.Millisecond)
			return http.StatusOK, granted(100)
		}
		return http.StatusOK, granted(30_000)
	})
	if _, err := client.Acquire(t.Context(), "a", 0, 0); err != nil {
		t.Fatal(err)
	}
	first, cancel, second := <-requests, <-requests, <-requests
	if cancel.path != cancelPath || cancel.body.RequestID != first.body.RequestID {
		t.Error("the late grant was not cancelled")
	}
	if first.body.RequestID == second.body.RequestID {
		t.Error("both requests had the same id, and so would get the same grant")
	}
}

func TestNobodyHoldsTheLockAfterARestore(t *testing.T) {
	client, _ := oneNode(t, func(asked) (int, string) {
		return http.StatusConflict, `{"error":{"code":"held","message":"the cluster was restored","hold_off_ms":9000}}`
	})
	if _, err := client.Acquire(t.Context(), "a", 0, 0); !errors.Is(err, ErrRefused) || errors.Is(err, ErrHeld) {
		t.Error(err)
	}
}

func TestLongWaitIsSeveralRequests(t *testing.T) {
	client, requests := oneNode(t, func(asked) (int, string) {
		time.Sleep(600 * time.Millisecond)
		return http.StatusConflict, `{"error":{"code":"held","message":"held","holders":[{"fence":7,"expires_in_ms":1500}]}}`
	})
	_, err := client.Acquire(t.Context(), "a", 0, pollMax+500*time.Millisecond)
	var e *Error
	if !errors.As(err, &e) || e.Kind != ErrHeld || e.Lock.Holders[0].Fence != 7 || e.ExpiresIn != 1500*time.Millisecond {
		t.Error(err)
	}
	first, second := (<-requests).body, (<-requests).body
	if first.RequestID != second.RequestID || second.Queued < 600 {
		t.Errorf("%+v, then %+v", first, second)
	}
}

func TestLeaderWithoutTLSIsNotFollowedFromANodeWithTLS(t *testing.T) {
	for node, want := range map[string]string{"https://a": "https://a", "http://a": "http://b"} {
		client, err := New(node)
		if err != nil {
			t.Fatal(err)
		}
		client.nodes.followsHints = true
		client.nodes.learnLeader("http://b")
		if ranked := client.nodes.ranked(); ranked[0].address != node || ranked[len(ranked)-1].address != want {
			t.Error(ranked)
		}
	}
}

func TestNoDumpShowsTheKey(t *testing.T) {
	client, err := New("https://a", Key("lsk_secret"))
	if err != nil {
		t.Fatal(err)
	}
	if dump := fmt.Sprintf("%v %+v %#v", client, client, client); strings.Contains(dump, "lsk_") {
		t.Error(dump)
	}
	if _, err := New("http://a", Key("lsk_secret")); err == nil || strings.Contains(err.Error(), "lsk_") {
		t.Error(err)
	}
}

func addresses(client *Client) string {
	var all []string
	for _, n := range client.nodes.given {
		all = append(all, n.address)
	}
	return strings.Join(all, " ")
}

func TestAddresses(t *testing.T) {
	for endpoints, want := range map[string]string{
		"10.0.0.1:7401, http://locks.example.com/": "http://10.0.0.1:7401 http://locks.example.com",
		" a:1 b:2\n,,a:1,":                         "http://a:1 http://b:2",
		"HTTPS://Proxy/Locks//":                    "https://proxy/Locks",
		"[::1]:7401":                               "http://[::1]:7401",
		"http://user:hunter2@a":                    "http://a",
	} {
		if client, err := New(endpoints); err != nil || addresses(client) != want {
			t.Errorf("%q: %v, %v", endpoints, client, err)
		}
	}
	for _, endpoints := range []string{
		",", "http://", "file:///a", "ftp://a", "https://a,http://b", "a?key=hunter2", "a#b", "http://user:hunter2,x@a",
	} {
		if _, err := New(endpoints); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", endpoints, err)
		}
	}
}

func TestAddressesOfTheEnvironment(t *testing.T) {
	t.Setenv("LOCKSTEAD_ENDPOINTS", "http://a:1")
	if client, err := New(""); err != nil || addresses(client) != "http://a:1" {
		t.Error(client, err)
	}
	os.Unsetenv("LOCKSTEAD_ENDPOINTS")
	if client, err := New(""); err != nil || addresses(client) != "http://127.0.0.1:7401" {
		t.Error(client, err)
	}
}

func TestHolderInWords(t *testing.T) {
	labels := map[string]string{"program": "report.py", "host": "web-3\n", "pid": "311"}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for want, holder := range map[string]Holder{
		"the lock is held by report.py on web-3? (pid 311) since 2026-01-02T03:04:05Z": {Labels: labels, AcquiredAt: at},
		`the work was done by "me"; free in 19h59m1s`:                                  {Owner: "me", Done: true, ExpiresInMS: 71_941_700},
		"the lock was lost by an unnamed client; free in 1s":                           {ExpiresInMS: 1_000, Cooldown: &Cooldown{}},
	} {
		if got := holder.inWords(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNothingStaysInTheRegistry(t *testing.T) {
	client, _ := oneNode(t, func(asked) (int, string) {
		return http.StatusOK, strings.Replace(granted(30_000), `"t"`, `"registered"`, 1)
	})
	size := func() int {
		r := &processRegistry
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.entries["registered"]) + len(r.owned[t.Name()]) + len(r.acquires[t.Name()]) + len(r.releases[t.Name()])
	}
	for name, end := range map[string]func(*Lock){
		"release":    func(l *Lock) { l.Release() },
		"keep":       func(l *Lock) { l.Keep(time.Hour) },
		"bare token": func(l *Lock) { client.Release(t.Context(), l.Name, l.Token) },
		"loss":       func(l *Lock) { client.renewer.noteRefusal(l.hold, ErrNotHolder) },
	} {
		lock, err := client.Lock(t.Context(), t.Name(), Options{Owner: "me"})
		if err != nil || size() == 0 {
			t.Fatal(name, err)
		}
		end(lock)
		for giveUp := time.Now().Add(30 * time.Second); size() > 0; time.Sleep(5 * time.Millisecond) {
			if time.Now().After(giveUp) {
				t.Fatal("something stays after: ", name)
			}
		}
	}
}

func TestATTLWithoutAUnitIsExplained(t *testing.T) {
	client, _ := oneNode(t, func(asked) (int, string) { return 400, `{"error":{"code":"invalid_ttl","message":"no"}}` })
	_, ofLock := client.Lock(t.Context(), "a", Options{TTL: 30})
	_, ofAcquire := client.Acquire(t.Context(), "a", 30, 0)
	for _, err := range []error{ofLock, ofAcquire, client.Renew(t.Context(), "a", "t", 30)} {
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "30 ns") {
			t.Error(err)
		}
	}
}
