package lockstead_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"lockstead"
)

const week = 7 * 24 * time.Hour

func TestOnlyWorkThatSucceedsUndisturbedIsDone(t *testing.T) {
	t.Parallel()
	errFailed := errors.New("failed")
	for name, test := range map[string]struct {
		work   func(*lockstead.Lock, context.CancelFunc) error
		want   error
		isDone bool
	}{
		"success":     {func(*lockstead.Lock, context.CancelFunc) error { return nil }, nil, true},
		"failure":     {func(*lockstead.Lock, context.CancelFunc) error { return errFailed }, errFailed, false},
		"panic":       {func(*lockstead.Lock, context.CancelFunc) error { panic(errFailed) }, errFailed, false},
		"interrupted": {func(_ *lockstead.Lock, cancel context.CancelFunc) error { cancel(); return nil }, context.Canceled, false},
		"kept by itself": {
			func(lock *lockstead.Lock, cancel context.CancelFunc) error { cancel(); return lock.Keep(time.Hour) }, nil, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := newCluster()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var err error
			defer func() {
				if panicked := recover(); panicked != nil {
					err = panicked.(error)
				}
				if g := table.grant("a"); !errors.Is(err, test.want) || g.done != test.isDone || (g.fence != 0) != test.isDone {
					t.Errorf("%v, %+v", err, g)
				}
			}()
			work := func(_ context.Context, lock *lockstead.Lock) error { return test.work(lock, cancel) }
			err = connect(t, serve(t, table.answer).URL).RunOnce(ctx, "a", time.Hour, lockstead.Options{}, work)
		})
	}
}

func TestWrongInputIsRefusedBeforeTheAcquire(t *testing.T) {
	t.Parallel()
	table := newCluster()
	client := connect(t, serve(t, table.answer).URL)
	work := func(context.Context, *lockstead.Lock) error { return nil }
	for want, err := range map[string]error{
		"--ttl-max-ms": client.RunOnce(t.Context(), "a", week, lockstead.Options{}, work),
		"negative":     client.RunOnce(t.Context(), "a", -time.Hour, lockstead.Options{}, work),
		"work is nil":  client.Run(t.Context(), "a", lockstead.Options{}, nil),
	} {
		if !errors.Is(err, lockstead.ErrRefused) || !strings.Contains(err.Error(), want) || table.count("acquire") > 0 {
			t.Error(want, err)
		}
	}
}

func TestKeepThatIsTooLongKeepsForTheLongestTime(t *testing.T) {
	t.Parallel()
	table := newCluster()
	err := take(t, connect(t, serve(t, table.answer).URL), "a", lockstead.Options{}).Keep(week)
	if g := table.grant("a"); !errors.Is(err, lockstead.ErrRefused) || !g.done || g.ttl != ttlMaxMS {
		t.Errorf("%v, %+v", err, g)
	}
}

func TestRefusalOfAKeepStandsWithoutAUsableMax(t *testing.T) {
	t.Parallel()
	for _, field := range []string{`"allowed":"from 100 to 5000"`, `"max":"5000"`, `"max":-1`, `"max":18446744073709551615`} {
		client := answering(t, 400, `{"error":{"code":"invalid_ttl","message":"no",`+field+`}}`)
		err := client.RunOnce(t.Context(), "a", week, lockstead.Options{}, succeed)
		if !errors.Is(err, lockstead.ErrRefused) || !strings.Contains(err.Error(), "the longest ttl of this cluster.") {
			t.Error(field, err)
		}
	}
}

func TestCancellationAtAnyRequestLeavesNoLock(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"livez", "renew", "acquire"} {
		for _, wait := range []time.Duration{0, time.Minute} {
			table := newCluster()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			node := serve(t, func(w http.ResponseWriter, r call) {
				if r.Op != op || ctx.Err() != nil {
					table.answer(w, r)
					return
				}
				table.decide(r)
				cancel()
				<-r.ctx.Done()
			})
			work := func(context.Context, *lockstead.Lock) error { return errors.New("the work has run") }
			err := connect(t, node.URL).RunOnce(ctx, "a", time.Hour, lockstead.Options{Wait: wait}, work)
			if !errors.Is(err, context.Canceled) {
				t.Error(op, wait, err)
			}
			eventually(t, "the lock is free", func() bool { return table.grant("a").fence == 0 })
		}
	}
}
