package lockstead_test

import (
	"fmt"
	"net/http"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"lockstead"
)

// It counts the goroutines of the process, so it isn't parallel.
func TestIdleLocksShareAGoroutineAndAConnection(t *testing.T) {
	node := serve(t, newCluster().answer)
	client, before := connect(t, node.URL), runtime.NumGoroutine()
	for i := range 200 {
		defer take(t, client, fmt.Sprint(i), lockstead.Options{TTL: time.Hour}).Release()
	}
	if more := runtime.NumGoroutine() - before; more > 50 || node.connections.Load() > 20 {
		t.Errorf("%d goroutines and %d connections", more, node.connections.Load())
	}
}

// It looks at the goroutines of the process, so it isn't parallel.
func TestLockStartsNoGoroutineBeforeItsFirstRenewal(t *testing.T) {
	client := connect(t, serve(t, newCluster().answer).URL)
	defer take(t, client, "a", lockstead.Options{TTL: time.Hour}).Release()
	var stacks strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&stacks, 2); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(stacks.String(), "created by lockstead.(*renewer).add") {
		t.Error("the renewer has a goroutine:\n", stacks.String())
	}
}

func TestLockIsRenewedAfterTheClientHadNone(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, table.answer).URL)
	if err := take(t, client, "first", lockstead.Options{TTL: time.Hour}).Release(); err != nil {
		t.Fatal(err)
	}
	defer take(t, client, "second", lockstead.Options{TTL: 8 * time.Second}).Release()
	eventually(t, "the lock is renewed twice", func() bool { return table.count("renew") >= 2 })
}

func TestLossIsSignalledWhileAllRenewalsAreStuck(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "renew" {
			<-r.ctx.Done()
			return
		}
		table.answer(w, r)
	}).URL)
	var locks []*lockstead.Lock
	for i := range 50 {
		locks = append(locks, take(t, client, fmt.Sprint(i), lockstead.Options{TTL: 2 * time.Second}))
	}
	for _, lock := range locks {
		eventually(t, "the context ends", func() bool { return lock.Context().Err() != nil })
	}
}

func TestStuckRenewalDoesNotHoldUpAnother(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "renew" && r.Name == "stuck" {
			<-r.ctx.Done()
			return
		}
		table.answer(w, r)
	}).URL)
	defer take(t, client, "stuck", lockstead.Options{TTL: 8 * time.Second}).Release()
	defer take(t, client, "other", lockstead.Options{TTL: 8 * time.Second}).Release()
	eventually(t, "the other lock is renewed", func() bool { return table.count("renew") > 0 })
}
