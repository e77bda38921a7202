package lockstead_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

// journal collects what is logged.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *journal) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(line)
}

func (j *journal) count(part string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Count(j.text.String(), part)
}

func (j *journal) option() lockstead.Option {
	return lockstead.Logger(slog.New(slog.NewTextHandler(j, &slog.HandlerOptions{Level: slog.LevelDebug})))
}

func TestLostLockSaysWhy(t *testing.T) {
	t.Parallel()
	for reason, test := range map[lockstead.LostReason]struct {
		status               int
		cluster, code, words string
	}{
		lockstead.LostExpired:      {503, "ours", "no_leader", "no renewal succeeded in time (http://"},
		lockstead.LostNotHolder:    {409, "ours", "not_holder", "the cluster says: no?more"},
		lockstead.LostWrongCluster: {409, "theirs", "wrong_cluster", "another cluster"},
	} {
		t.Run(string(reason), func(t *testing.T) {
			t.Parallel()
			table, log := newCluster(), new(journal)
			node := serve(t, func(w http.ResponseWriter, r call) {
				if r.Op != "renew" {
					table.answer(w, r)
					return
				}
				w.Header().Set("Lockstead-Cluster", test.cluster)
				http.Error(w, `{"error":{"code":"`+test.code+`","message":"no\nmore"}}`, test.status)
			})
			lock := take(t, connect(t, node.URL, log.option()), "a", lockstead.Options{TTL: 4 * time.Second})
			if lock.LostReason() != "" {
				t.Error(lock.LostReason())
			}
			<-lock.Context().Done()
			for _, err := range []error{context.Cause(lock.Context()), lock.Release()} {
				if !errors.Is(err, lockstead.ErrNotHolder) || !strings.Contains(err.Error(), test.words) || lock.LostReason() != reason {
					t.Error(lock.LostReason(), err)
				}
			}
			eventually(t, "the loss is logged", func() bool { return log.count("a lock was lost") == 1 })
			if log.count("renewals are failing") > 1 || log.count(lock.Token) > 0 {
				t.Error("the log repeats a warning, or has the token")
			}
		})
	}
}

func TestForgottenLockIsReportedAndStillRenewed(t *testing.T) {
	t.Parallel()
	table, log := newCluster(), new(journal)
	take(t, connect(t, serve(t, table.answer).URL, log.option()), "a", lockstead.Options{TTL: 6 * time.Second})
	eventually(t, "there is a warning", func() bool {
		runtime.GC()
		return log.count("garbage-collected") == 1
	})
	before := table.count("renew")
	eventually(t, "the lock is renewed", func() bool { return table.count("renew") > before })
}

func TestRenewalsGoOnWhileTheLogIsStalled(t *testing.T) {
	t.Parallel()
	unread, stalled := io.Pipe()
	defer unread.Close()
	logger := slog.New(slog.NewTextHandler(stalled, &slog.HandlerOptions{Level: slog.LevelDebug}))
	table := newCluster()
	var hasFailed atomic.Bool
	node := serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "renew" && !hasFailed.Swap(true) {
			http.Error(w, "try again", http.StatusBadGateway)
			return
		}
		table.answer(w, r)
	})
	lock := take(t, connect(t, node.URL, lockstead.Logger(logger)), "a", lockstead.Options{TTL: 8 * time.Second})
	eventually(t, "the lock is renewed or lost", func() bool { return table.count("renew") > 0 || lock.LostReason() != "" })
	if err := lock.Release(); err != nil {
		t.Error(err)
	}
}
