package lockstead_test

import (
	"context"
	"errors"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

// mine returns an owner of this test alone, since all tests share the registry of the process.
func mine(t *testing.T) lockstead.Options { return lockstead.Options{Owner: t.Name(), TTL: time.Hour} }

func succeed(context.Context, *lockstead.Lock) error { return nil }

// gate is a node that can hold back the answers to one kind of request.
type gate struct {
	table   *cluster
	client  *lockstead.Client
	op      atomic.Value
	reached chan struct{}
	open    func()
}

// newGate lets an acquire take effect before it is held back, and a release afterwards.
func newGate(t *testing.T) *gate {
	opened := make(chan struct{})
	g := &gate{table: newCluster(), reached: make(chan struct{}), open: sync.OnceFunc(func() { close(opened) })}
	reach := sync.OnceFunc(func() { close(g.reached) })
	g.client = connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op != g.op.Load() {
			g.table.answer(w, r)
			return
		}
		decide := sync.OnceValues(func() (int, string) { return g.table.decide(r) })
		if r.Op == "acquire" {
			decide()
		}
		reach()
		select {
		case <-opened:
			status, body := decide()
			w.Header().Set("Lockstead-Cluster", "ours")
			w.WriteHeader(status)
			w.Write([]byte(body))
		case <-r.ctx.Done():
		}
	}).URL)
	g.client.Timeout = time.Minute
	return g
}

// start makes a call in the background, and returns once its request is held back. The result waits for the call.
func (g *gate) start(op string, call func() error) func() error {
	g.op.Store(op)
	join := sync.OnceValue(call)
	go join()
	<-g.reached
	return join
}

func TestOwnerHasItsLockWhileAnyGoroutineDoes(t *testing.T) {
	t.Parallel()
	table := newCluster()
	address := serve(t, table.answer).URL
	var callers sync.WaitGroup
	for range 4 {
		callers.Add(1)
		go func() {
			defer callers.Done()
			client := connect(t, address)
			for range 100 {
				err := client.Run(t.Context(), "a", mine(t), func(_ context.Context, lock *lockstead.Lock) error {
					if g := table.grant("a"); g.token() != lock.Token {
						return errors.New("the lock was released under a holder")
					}
					return nil
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		}()
	}
	callers.Wait()
	eventually(t, "the lock is free", func() bool { return table.grant("a").fence == 0 })
}

func TestReleaseThatWasPutOffIsSentWhenTheAcquireIsCancelled(t *testing.T) {
	t.Parallel()
	g := newGate(t)
	first := take(t, g.client, "a", mine(t))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	join := g.start("acquire", func() error { return g.client.Run(ctx, "a", mine(t), succeed) })
	if err := first.Release(); err != nil || first.Held() || g.table.count("release") > 0 {
		t.Fatal("the release was not put off: ", err)
	}
	if cancel(); !errors.Is(join(), context.Canceled) {
		t.Error(join())
	}
	eventually(t, "the lock is free", func() bool { return g.table.grant("a").fence == 0 })
}

func TestTokenThatIsReleasedOnItsWayIsNotUsed(t *testing.T) {
	t.Parallel()
	g := newGate(t)
	first := take(t, g.client, "a", mine(t))
	var second *lockstead.Lock
	join := g.start("acquire", func() (err error) {
		second, err = g.client.Lock(t.Context(), "a", mine(t))
		return err
	})
	if err := g.client.Release(t.Context(), "a", first.Token); err != nil || first.LostReason() != lockstead.LostNotHolder {
		t.Error(err, first.LostReason())
	}
	if g.open(); join() != nil {
		t.Fatal(join())
	}
	if second.Token == first.Token || second.Release() != nil {
		t.Error("the second lock has a token that was released")
	}
}

func TestAcquireWaitsForAReleaseOfItsOwnerWithinItsOwnLimits(t *testing.T) {
	t.Parallel()
	for name, takeAndRelease := range map[string]func(*testing.T, *lockstead.Client) error{
		"lock": func(t *testing.T, client *lockstead.Client) error {
			return client.Run(t.Context(), t.Name(), mine(t), succeed)
		},
		"bare token": func(t *testing.T, client *lockstead.Client) error {
			token, err := client.AcquireAs(t.Context(), t.Name(), t.Name(), 0)
			return errors.Join(err, client.Release(t.Context(), t.Name(), token))
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGate(t)
			join := g.start("release", func() error { return takeAndRelease(t, g.client) })
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if _, err := g.client.AcquireAs(ctx, t.Name(), t.Name(), 0); !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
			hasty := connect(t, serve(t, g.table.answer).URL)
			hasty.Timeout = 100 * time.Millisecond
			if _, err := hasty.Lock(t.Context(), t.Name(), mine(t)); !errors.Is(err, lockstead.ErrUnavailable) {
				t.Error(err)
			}
			if g.open(); join() != nil {
				t.Error(join())
			}
		})
	}
}

func TestEveryFormKeepsTheLockWhenAsked(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"RunOnce", "Locker.RunOnce", "Keep in Run", "RunOnce in Run", "Run in RunOnce"} {
		table, ctx := newCluster(), t.Context()
		client := connect(t, serve(t, table.answer).URL)
		run := func(ctx context.Context, _ *lockstead.Lock) error { return client.Run(ctx, "a", mine(t), succeed) }
		runOnce := func(ctx context.Context, _ *lockstead.Lock) error {
			return client.RunOnce(ctx, "a", time.Hour, mine(t), succeed)
		}
		keep := func(_ context.Context, lock *lockstead.Lock) error { return lock.Keep(time.Hour) }
		var err error
		switch name {
		case "RunOnce":
			err = runOnce(ctx, nil)
		case "Locker.RunOnce":
			err = client.With(lockstead.Terms{Also: []string{"b"}}).RunOnce(ctx, "a", time.Hour, mine(t), succeed)
		case "Keep in Run":
			err = client.Run(ctx, "a", mine(t), keep)
		case "RunOnce in Run":
			err = client.Run(ctx, "a", mine(t), runOnce)
		case "Run in RunOnce":
			err = client.RunOnce(ctx, "a", time.Hour, mine(t), run)
		}
		if g := table.grant("a"); err != nil || !g.done {
			t.Errorf("%s: %v, %+v", name, err, g)
		}
	}
}

func TestLastLockReleasesOnceTheKeepIsOver(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, table.answer).URL)
	outer, inner := take(t, client, "a", mine(t)), take(t, client, "a", mine(t))
	overAt := time.Now().Add(500 * time.Millisecond)
	if err := inner.Keep(500 * time.Millisecond); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the keep is over", func() bool { return time.Now().After(overAt) })
	if err := outer.Release(); err != nil || table.grant("a").fence != 0 {
		t.Error("the lock was not released: ", err)
	}
}

func TestForgottenLockIsNotReleasedByANestedOne(t *testing.T) {
	t.Parallel()
	table, log := newCluster(), new(journal)
	client := connect(t, serve(t, table.answer).URL, log.option())
	ctx := take(t, client, "a", mine(t)).Context()
	eventually(t, "it is collected", func() bool {
		runtime.GC()
		return log.count("garbage-collected") == 1
	})
	if err := client.Run(ctx, "a", mine(t), succeed); err != nil || table.grant("a").fence == 0 {
		t.Error("the lock was released: ", err)
	}
}

func TestRenewalsOfAnOuterLockDoNotStartTheKeepAgain(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var asked atomic.Pointer[call]
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op == "renew" && !r.Done {
			asked.Store(&r)
		}
		table.answer(w, r)
	}).URL)
	options := lockstead.Options{Owner: t.Name(), TTL: 20 * time.Second}
	defer take(t, client, "a", options).Release()
	if err := take(t, client, "a", options).Keep(time.Hour); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the outer lock is renewed", func() bool { return asked.Load() != nil })
	if ttl := asked.Load().TTL; ttl != options.TTL.Milliseconds() {
		t.Error("the renewal asks for the TTL", ttl)
	}
}
