package lockstead

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestSlowBatchWaitsOnlyAtANodeThatAnswersEarlierOnes(t *testing.T) {
	const hedgeDelay = time.Hour
	at := now()
	for name, test := range map[string]struct {
		sent   time.Duration
		health renewalHealth
		isBusy bool
	}{
		"earlier ones are answered": {at, renewalHealth{answeredAt: at, provenAt: at}, true},
		"none is":                   {at, renewalHealth{answeredAt: at - hedgeDelay, provenAt: at}, false},
		"a later one is":            {at, renewalHealth{answeredAt: at, provenAt: at + hedgeDelay}, false},
		"it takes too long":         {at - 3*hedgeDelay, renewalHealth{answeredAt: at, provenAt: at - 3*hedgeDelay}, false},
	} {
		if n := (&node{health: health{renewals: test.health}}); n.isBusy(test.sent, hedgeDelay) != test.isBusy {
			t.Error(name)
		}
	}
}

func TestAnsweredBatchEndsThePauseOfBatches(t *testing.T) {
	at := now() + time.Hour // Such a pause doesn't end by itself.
	for name, test := range map[string]struct {
		health health
		takes  bool
	}{
		"one is overdue":             {health{renewals: renewalHealth{overdue: 1, overdueAt: at, answeredAt: at - 1}}, false},
		"another is answered":        {health{renewals: renewalHealth{overdue: 1, overdueAt: at, answeredAt: at + 1}}, true},
		"one was lost":               {health{renewals: renewalHealth{lostAt: at}}, false},
		"an earlier one is answered": {health{batchFailedAt: at, renewals: renewalHealth{answeredAt: at + 1, provenAt: at - 1}}, false},
		"a later one is answered":    {health{batchFailedAt: at, renewals: renewalHealth{answeredAt: at + 2, provenAt: at + 1}}, true},
	} {
		if n := (&node{health: test.health}); n.takesRenewalBatches() != test.takes {
			t.Error(name)
		}
	}
}

// backlog gives a client so many holds that are due. Its renewer doesn't run.
func backlog(t *testing.T, endpoint string, count int) *renewer {
	client, err := New(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	r, at := client.renewer, now()
	for range count {
		h := &hold{client: client, ttl: time.Hour, end: func(error) {}}
		r.prolong(h, at+h.ttl/2, 0)
		r.retry(h, at)
	}
	r.advance(at)
	t.Cleanup(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for r.deadlines.len > 0 {
			r.drop(r.deadlines.first(), nil)
		}
	})
	return r
}

func TestBacklogGoesInBatchesDespiteTheirPause(t *testing.T) {
	t.Parallel()
	const count = 20 * batchOperationsMax
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var renewed atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		size := bytes.Count(body, []byte(`{"renew":`))
		if size == 0 { // Single calls get nowhere.
			<-r.Context().Done()
			return
		}
		w.Header().Set("Lockstead-Cluster", "c")
		io.WriteString(w, `{"answers":[`+strings.Repeat(`,{"status":200,"body":`+granted(3_600_000)+`}`, size)[1:]+`]}`)
		if renewed.Add(int64(size)) > count-batchOperationsMax {
			cancel()
		}
	}))
	t.Cleanup(server.Close)
	r := backlog(t, server.URL, count)
	r.client.nodes.given[0].health.batchFailedAt = now() - 1
	r.step()
	if <-ctx.Done(); renewed.Load() <= count-batchOperationsMax {
		t.Errorf("batches have renewed %d of %d", renewed.Load(), count)
	}
}

func TestBacklogIsNotSentWhileAllNodesFail(t *testing.T) {
	r := backlog(t, "http://127.0.0.1:1", 2*batchOperationsMax) // Nothing is sent.
	r.client.nodes.given[0].health.failedAt = now() + time.Hour
	h, _ := r.takeUrgent()
	r.inFlight = renewalsAtOnceMax // So a step can send something only if this batch gives up its room.
	r.handOver(r.takeBatch(h, now()), func(*renewal) bool { return true })
	r.step()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.due.len != batchOperationsMax || r.ready.len != batchOperationsMax {
		t.Errorf("%d holds wait for the pause, and %d for room", r.due.len, r.ready.len)
	}
}
