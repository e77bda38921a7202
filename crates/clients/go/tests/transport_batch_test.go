package lockstead_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

// members returns the calls in a batch.
func (r call) members() (members []call) {
	for _, operation := range r.Operations {
		for op, member := range operation {
			member.Op = op
			members = append(members, member)
		}
	}
	return members
}

// decideAll returns the answers to a batch.
func (c *cluster) decideAll(r call) (answers []string) {
	for _, member := range r.members() {
		status, body := c.decide(member)
		answers = append(answers, fmt.Sprintf(`{"status":%d,"body":%s}`, status, body))
	}
	return answers
}

func writeAnswers(w http.ResponseWriter, answers []string) {
	w.Header().Set("Lockstead-Cluster", "ours")
	io.WriteString(w, `{"answers":[`+strings.Join(answers, ",")+`]}`)
}

// answerAny responds as a node does, to batches too.
func (c *cluster) answerAny(w http.ResponseWriter, r call) {
	if r.Op == "batch" {
		writeAnswers(w, c.decideAll(r))
	} else {
		c.answer(w, r)
	}
}

// crowd is goroutines of one client that acquire a lock each, some of them in a batch that has no response yet.
type crowd struct {
	table   *cluster
	client  *lockstead.Client
	batch   call
	respond chan func(http.ResponseWriter)
	callers map[string]*caller
}

type caller struct {
	cancel context.CancelFunc
	ended  chan struct{}
	token  string
	err    error
}

func (c *caller) wait() *caller {
	<-c.ended
	return c
}

// newCrowd starts callers until the scheduler has put some of them in a batch.
func newCrowd(t *testing.T) *crowd {
	c := &crowd{table: newCluster(), respond: make(chan func(http.ResponseWriter), 1), callers: map[string]*caller{}}
	var first atomic.Pointer[call]
	c.client = connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op != "batch" {
			c.table.answer(w, r)
		} else if !first.CompareAndSwap(nil, &r) {
			writeAnswers(w, c.table.decideAll(r))
		} else {
			select {
			case respond := <-c.respond:
				respond(w)
			case <-r.ctx.Done():
			}
		}
	}).URL)
	var running atomic.Int64
	eventually(t, "a batch arrives", func() bool {
		for i := 0; running.Load() < 8 && i < 8 && first.Load() == nil; i++ {
			running.Add(1)
			ctx, cancel := context.WithCancel(t.Context())
			name, one := fmt.Sprint(len(c.callers)), &caller{cancel: cancel, ended: make(chan struct{})}
			c.callers[name] = one
			go func() {
				defer close(one.ended)
				defer running.Add(-1)
				one.token, one.err = c.client.Acquire(ctx, name, 0, 0)
			}()
		}
		return first.Load() != nil
	})
	c.batch = *first.Load()
	return c
}

// member returns the lock and the caller at a place in the batch.
func (c *crowd) member(i int) (string, *caller) {
	name := c.batch.members()[i].Name
	return name, c.callers[name]
}

func (c *crowd) answer() {
	answers := c.table.decideAll(c.batch)
	c.respond <- func(w http.ResponseWriter) { writeAnswers(w, answers) }
}

func (c *crowd) checkHolds(t *testing.T, i int) {
	t.Helper()
	name, one := c.member(i)
	one.wait()
	if g := c.table.grant(name); one.err != nil || g.token() != one.token {
		t.Errorf("the caller has %q and %v, the cluster %+v", one.token, one.err, g)
	}
}

func TestLateBatchLeavesNoLockOfACancelledCaller(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	name, one := c.member(0)
	if one.cancel(); !errors.Is(one.wait().err, context.Canceled) {
		t.Fatal(one.err)
	}
	eventually(t, "the caller has withdrawn", func() bool { return c.table.count("cancel") > 0 })
	c.answer()
	eventually(t, "the lock is free", func() bool { return c.table.grant(name).fence == 0 })
	c.checkHolds(t, 1)
}

func TestLateBatchLeavesOnlyTheGrantsOfItsCallers(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	c.checkHolds(t, 0) // by the second try
	name, done := c.member(1)
	if err := c.client.Release(t.Context(), name, done.wait().token); err != nil {
		t.Fatal(err)
	}
	c.answer()
	eventually(t, "the lock is free", func() bool { return c.table.grant(name).fence == 0 })
	take(t, c.client, "a later request", lockstead.Options{}).Release()
	c.checkHolds(t, 0)
}

func TestCallsSurviveABrokenBatch(t *testing.T) {
	t.Parallel()
	for name, respond := range map[string]func(http.ResponseWriter, []string){
		"404":       func(w http.ResponseWriter, _ []string) { w.WriteHeader(404) },
		"502":       func(w http.ResponseWriter, _ []string) { w.WriteHeader(502) },
		"too few":   func(w http.ResponseWriter, all []string) { writeAnswers(w, all[1:]) },
		"one 413":   func(w http.ResponseWriter, all []string) { all[0] = `{"status":413}`; writeAnswers(w, all) },
		"one wrong": func(w http.ResponseWriter, all []string) { all[0] = `7`; writeAnswers(w, all) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCrowd(t)
			c.respond <- func(w http.ResponseWriter) { respond(w, c.table.decideAll(c.batch)) }
			c.checkHolds(t, 0)
			c.checkHolds(t, 1)
		})
	}
}

func TestOnlyAcquiresWithoutAWaitOrAnOwnerShareABatch(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var batched atomic.Int64
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op != "batch" {
			table.answer(w, r)
			return
		}
		for _, member := range r.members() {
			if batched.Add(1); member.Owner != "" || member.Wait > 0 {
				t.Errorf("a batch has %+v", member)
			}
		}
		writeAnswers(w, table.decideAll(r))
	}).URL)
	kinds := map[string]lockstead.Options{"plain": {}, "owner": {Owner: "me"}, "wait": {Wait: 4 * time.Second}}
	eventually(t, "there are batches", func() bool {
		var callers sync.WaitGroup
		for range 8 {
			for kind, options := range kinds {
				callers.Add(1)
				go func() {
					defer callers.Done()
					client.With(lockstead.Terms{}).Acquire(t.Context(), kind, options)
				}()
			}
		}
		callers.Wait()
		return batched.Load() > 20
	})
}

const renewedTTL = 4 * time.Second

// holdInStep takes locks at the same time, so that they are due together. Each respond is a node that gets their renewals.
func holdInStep(t *testing.T, table *cluster, prefix string, respond ...func(http.ResponseWriter, call)) []*lockstead.Lock {
	var endpoints []string
	for _, respond := range respond {
		endpoints = append(endpoints, serve(t, func(w http.ResponseWriter, r call) {
			if r.Op == "renew" || r.Op == "batch" && r.members()[0].Op == "renew" {
				respond(w, r)
			} else {
				table.answerAny(w, r)
			}
		}).URL)
	}
	client := connect(t, strings.Join(endpoints, ","))
	take(t, client, "first", lockstead.Options{}).Release() // It learns the id of the cluster, so that no acquire has to.
	locks := make([]*lockstead.Lock, 24)
	var callers sync.WaitGroup
	for i := range locks {
		callers.Add(1)
		go func() {
			defer callers.Done()
			lock, err := client.Lock(t.Context(), fmt.Sprint(prefix, i), lockstead.Options{TTL: renewedTTL})
			if locks[i] = lock; err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { lock.Release() })
		}()
	}
	if callers.Wait(); t.Failed() {
		t.FailNow()
	}
	return locks
}

func TestRenewalsGoInBatchesOfLimitedSize(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var batches atomic.Int64
	holdInStep(t, table, strings.Repeat("<", 1_000), func(w http.ResponseWriter, r call) {
		if r.Op == "renew" {
			table.answer(w, r)
			return
		}
		if batches.Add(1); len(r.Operations) > 9 { // JSON makes 6 bytes of each <.
			t.Error("a batch has", r.header.Get("Content-Length"), "bytes")
		}
		writeAnswers(w, table.decideAll(r))
	})
	eventually(t, "there are batches", func() bool { return batches.Load() >= 2 })
}

func TestRenewalsGoAloneAfterABatchWasRefused(t *testing.T) {
	t.Parallel()
	table := newCluster()
	locks := holdInStep(t, table, "", table.answer)
	eventually(t, "a batch is refused", func() bool { return table.count("batch") > 0 })
	eventually(t, "all are renewed", func() bool { return table.count("renew") >= len(locks) })
	refused := table.count("batch")
	eventually(t, "all are renewed again", func() bool { return table.count("renew") >= 2*len(locks) })
	if table.count("batch") > refused {
		t.Error("batches go on")
	}
}

func TestSlowBatchOfRenewalsStillCounts(t *testing.T) {
	t.Parallel()
	table, repeated := newCluster(), make(chan struct{})
	noteRepeat := sync.OnceFunc(func() { close(repeated) })
	var first atomic.Pointer[call]
	locks := holdInStep(t, table, "", func(w http.ResponseWriter, r call) {
		if r.Op == "batch" && first.CompareAndSwap(nil, &r) {
			select {
			case <-repeated:
				writeAnswers(w, table.decideAll(r))
			case <-r.ctx.Done():
			}
			return
		}
		if batch := first.Load(); batch != nil && r.Name == batch.members()[0].Name {
			noteRepeat()
		}
		<-r.ctx.Done()
	})
	later := time.Now().Add(renewedTTL) // than any deadline that an acquire gave
	eventually(t, "a batch arrives", func() bool { return first.Load() != nil })
	lock := locks[slices.IndexFunc(locks, func(l *lockstead.Lock) bool { return l.Name == first.Load().members()[0].Name })]
	eventually(t, "the deadline moves", func() bool { return time.Now().Add(lock.ValidFor()).After(later) || !lock.Held() })
	if !lock.Held() {
		t.Error("the lock was lost")
	}
}

func noLeader(w http.ResponseWriter) {
	w.Header().Set("Lockstead-Cluster", "ours")
	http.Error(w, `{"error":{"code":"no_leader","message":"no"}}`, http.StatusServiceUnavailable)
}

func reset(http.ResponseWriter) { panic(http.ErrAbortHandler) }

func TestRenewalsOfAFailedBatchGoInABatchAgain(t *testing.T) {
	t.Parallel()
	badGateway := func(w http.ResponseWriter) { w.WriteHeader(http.StatusBadGateway) }
	for name, test := range map[string]struct {
		fail     func(http.ResponseWriter)
		failures int64 // of the first batches, at two nodes
	}{
		"a proxy's error at one node": {badGateway, 1},
		"a 404 at one node":           {func(w http.ResponseWriter) { w.WriteHeader(http.StatusNotFound) }, 1},
		"no leader at each node":      {noLeader, 3},
		"a reset at each node":        {reset, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			table := newCluster()
			var batches atomic.Int64
			// Single renewals never succeed, so only a batch can save the locks.
			node := func(w http.ResponseWriter, r call) {
				if r.Op == "renew" {
					noLeader(w)
				} else if batches.Add(1) <= test.failures {
					test.fail(w)
				} else {
					table.answerAny(w, r)
				}
			}
			locks := holdInStep(t, table, "", node, node)
			eventually(t, "a lock is renewed, or all are lost", func() bool {
				return table.count("renew") > 0 || !slices.ContainsFunc(locks, (*lockstead.Lock).Held)
			})
			if table.count("renew") == 0 {
				t.Errorf("no lock was renewed, after %d batches", batches.Load())
			}
		})
	}
}

func TestRenewalsGoAloneInTheEndIfOnlyBatchesAreReset(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var batches atomic.Int64
	locks := holdInStep(t, table, "", func(w http.ResponseWriter, r call) {
		if r.Op == "batch" {
			batches.Add(1)
			reset(w)
		}
		table.answer(w, r)
	})
	eventually(t, "a batch is reset", func() bool { return batches.Load() > 0 })
	eventually(t, "all are renewed", func() bool { return table.count("renew") >= len(locks) })
}

func TestBatchIsClosedWhenNoMemberNeedsIt(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	for _, one := range c.callers {
		one.cancel()
	}
	eventually(t, "the batch is closed", func() bool { return c.batch.ctx.Err() != nil })
}

// burst takes and releases count locks at once, and returns the first error.
func burst(t *testing.T, client *lockstead.Client, count int) (first error) {
	errs := make(chan error)
	for i := range count {
		go func() {
			token, err := client.Acquire(t.Context(), fmt.Sprint(i), 0, 0)
			if err == nil {
				err = client.Release(t.Context(), fmt.Sprint(i), token)
			}
			errs <- err
		}()
	}
	for range count {
		first = cmp.Or(first, <-errs)
	}
	return first
}

func TestPausedNodeGetsItsCopiesOnFewConnections(t *testing.T) {
	t.Parallel()
	table, resumed := newCluster(), make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	node := serve(t, func(w http.ResponseWriter, r call) {
		if r.Op != "livez" && r.Name != "first" {
			<-resumed
		}
		table.answerAny(w, r)
	})
	client := connect(t, node.URL)
	client.Timeout = time.Minute
	take(t, client, "first", lockstead.Options{}).Release()
	var during atomic.Int64
	time.AfterFunc(3500*time.Millisecond, func() { // Each call has made three tries by then.
		during.Store(node.connections.Load())
		resume()
	})
	if err := burst(t, client, 500); err != nil || during.Load() > 10 {
		t.Errorf("%d connections, and %v", during.Load(), err)
	}
}

func TestCallsSurviveALinkThatSwallowsAllBatches(t *testing.T) {
	t.Parallel()
	table := newCluster()
	var swallowed atomic.Int64
	client := connect(t, serve(t, func(w http.ResponseWriter, r call) {
		if r.Op != "batch" {
			table.answer(w, r)
			return
		}
		swallowed.Add(1)
		<-r.ctx.Done()
	}).URL)
	client.Timeout = 20 * time.Second
	eventually(t, "a batch is swallowed", func() bool {
		if err := burst(t, client, 100); err != nil {
			t.Fatal(err)
		}
		return swallowed.Load() > 0
	})
}
