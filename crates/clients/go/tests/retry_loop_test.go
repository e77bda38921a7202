package lockstead_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

func TestOnlyAWholeAnswerOfANodeDecides(t *testing.T) {
	t.Parallel()
	for name, wrong := range map[string]struct {
		status                int
		cluster, length, body string
	}{
		"a gateway's error": {403, "", "", `{"error":{"code":"denied","message":"no"}}`},
		"a redirect":        {302, "", "", ""},
		"a page":            {200, "", "", "<html>"},
		"an empty object":   {200, "ours", "", "{}"},
		"no token":          {200, "ours", "", `{"fence":9,"ttl_ms":30000,"expires_in_ms":30000}`},
		"a cut body":        {200, "ours", "500", `{"token":"t","fence":9,"ttl_ms":30000,"expires_in_ms":30000}`},
	} {
		t.Run(name, func(t *testing.T) {
			table := newCluster()
			var acquires atomic.Int64
			proxy := serve(t, func(w http.ResponseWriter, r call) {
				if r.Op != "acquire" || acquires.Add(1) > 1 {
					table.answer(w, r)
					return
				}
				table.decide(r)
				w.Header().Set("Lockstead-Cluster", wrong.cluster)
				if wrong.length != "" {
					w.Header().Set("Content-Length", wrong.length)
				}
				w.WriteHeader(wrong.status)
				io.WriteString(w, wrong.body)
			})
			lock := take(t, connect(t, proxy.URL), "a", lockstead.Options{})
			if err := lock.Release(); err != nil || lock.Fence != 1 {
				t.Error(lock.Fence, err)
			}
		})
	}
}

func TestTextOfAProxyIsShortPrintableAndWithoutSecrets(t *testing.T) {
	t.Parallel()
	proxy := serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "livez" {
			newCluster().answer(w, r)
			return
		}
		w.WriteHeader(502)
		io.WriteString(w, `{"error":{"code":"bad","message":"\u001b[2J`+r.Token+strings.Repeat("x", 9_000)+`"}}`)
	})
	client, token := connect(t, proxy.URL), strings.Repeat("5b", 16)
	client.Timeout = 200 * time.Millisecond
	err := client.Renew(t.Context(), "a", token, 0)
	if !errors.Is(err, lockstead.ErrUnavailable) || len(err.Error()) > 600 || strings.Contains(err.Error(), token) ||
		strings.Contains(err.Error(), "\x1b") {
		t.Errorf("%.700q", err)
	}
}

func TestSlowTryStaysOpenWhenTheNextOneStarts(t *testing.T) {
	t.Parallel()
	table, second := newCluster(), make(chan struct{})
	var acquires atomic.Int64
	proxy := serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "acquire" {
			switch acquires.Add(1) {
			case 1:
				<-second
			case 2:
				close(second)
				fallthrough
			default:
				<-r.ctx.Done()
				return
			}
		}
		table.answer(w, r)
	})
	take(t, connect(t, proxy.URL), "a", lockstead.Options{}).Release()
}

func TestLateCopyOfAnAcquireLeavesNoLock(t *testing.T) {
	t.Parallel()
	table, isReleased := newCluster(), make(chan struct{})
	slow := serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "acquire" {
			<-isReleased
		}
		table.answer(w, r)
	})
	err := take(t, connect(t, slow.URL+","+serve(t, table.answer).URL), "a", lockstead.Options{}).Release()
	close(isReleased)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the late copy leaves no lock", func() bool { return table.count("acquire") >= 2 && table.grant("a").fence == 0 })
}

func TestRefusalAfterALostGrantLeavesNoLock(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var acquires atomic.Int64
	proxy := serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "acquire" {
			switch acquires.Add(1) {
			case 1:
				table.decide(r)
				w.WriteHeader(504)
				return
			case 2:
				w.Header().Set("Lockstead-Cluster", "ours")
				http.Error(w, `{"error":{"code":"of_a_newer_node","message":"no"}}`, 422)
				return
			}
		}
		table.answer(w, r)
	})
	if _, err := connect(t, proxy.URL).Acquire(t.Context(), "a", 0, 0); !errors.Is(err, lockstead.ErrRefused) {
		t.Fatal(err)
	}
	eventually(t, "the lock is free", func() bool { return table.grant("a").fence == 0 })
}

func TestReleaseWorksAfterACancellation(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, table.answer).URL)
	token, err := client.Acquire(t.Context(), "a", 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	eventually(t, "the lock is free", func() bool {
		_ = client.Release(ctx, "a", token) // It has little time, which a busy machine may use up.
		return table.grant("a").fence == 0
	})
}

func TestHintIsToldNothingAndEndsNoCall(t *testing.T) {
	t.Parallel()
	for name, respond := range map[string]func(http.ResponseWriter, call){
		"silence":      func(_ http.ResponseWriter, r call) { <-r.ctx.Done() },
		"a web server": func(w http.ResponseWriter, _ call) { io.WriteString(w, "{}") },
		"another cluster": func(w http.ResponseWriter, _ call) {
			w.Header().Set("Lockstead-Cluster", "theirs")
			io.WriteString(w, `{"status":"live"}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := newCluster()
			var wasAsked atomic.Bool
			hint := serve(t, func(w http.ResponseWriter, r call) {
				if wasAsked.Store(true); r.Op != "livez" || r.header.Get("Lockstead-Cluster") != "" {
					t.Error("the hint got", r.Op, r.header)
				}
				respond(w, r)
			})
			given := serve(t, func(w http.ResponseWriter, r call) {
				w.Header().Set("Lockstead-Leader", hint.URL)
				if r.Op == "acquire" && !wasAsked.Load() {
					w.WriteHeader(503)
					return
				}
				table.answer(w, r)
			})
			if err := take(t, connect(t, given.URL), "a", lockstead.Options{Wait: time.Minute}).Release(); err != nil {
				t.Error(err)
			}
		})
	}
}
