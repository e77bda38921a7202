// Conformance does what it reads from stdin, one JSON object per line, for the test suite that all clients share.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lockstead"
)

type request struct {
	Op, Name, Owner, Token, Reason string

	TTL, Wait, Delay, Within, Work, Keep float64 // in seconds

	Prefix            *string // An empty one can be watched.
	After             any     // seconds in cancel, and an id in watch
	Renewals, Outages bool

	Guard              string // the key of a lock in the driver, if that is not its name
	Second, Background bool
	Outer, Inner       *request

	Labels       map[string]string
	Fence        uint64
	HolderIsDead bool `json:"holder_is_dead"`
	Fails        bool
	Count        int
	Locks        int // in a burst: how many locks the callers share, if not one each

	Shared         bool
	Limit, Permits int
	Also           []string
	AnyOf          []string `json:"any_of"`

	Schedule, Zone, Result string
	At                     time.Time
}

type answer map[string]any

type driver struct {
	client *lockstead.Client
	second func() *lockstead.Client     // makes it at the first call
	locks  sync.Map                     // by request.guard
	crowds map[string][]*lockstead.Lock // by prefix
	watch  watch
	join   func() (answer, error) // waits for the last call in the background
}

func newClient() *lockstead.Client {
	client, err := lockstead.New("")
	if err != nil {
		log.Panic(err)
	}
	if timeout := os.Getenv("LOCKSTEAD_TIMEOUT"); timeout != "" {
		number, err := strconv.ParseFloat(timeout, 64)
		if err != nil {
			log.Panic(err)
		}
		client.Timeout = seconds(number)
	}
	return client
}

func main() {
	d := &driver{client: newClient(), second: sync.OnceValue(newClient), crowds: map[string][]*lockstead.Lock{}}
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var r request
		if err := in.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Panic(err)
		}
		said, err := d.do(context.Background(), r)
		if err != nil {
			said = failure(err)
		}
		if err := out.Encode(said); err != nil {
			log.Panic(err)
		}
	}
}

func (d *driver) do(ctx context.Context, r request) (answer, error) {
	if r.Background {
		r.Background = false
		d.join = sync.OnceValues(func() (answer, error) { return d.do(ctx, r) })
		go d.join()
		return answer{}, nil
	}
	if r.Op == "acquire" && r.AnyOf != nil {
		granted, err := d.locker(r).AcquireAnyOf(ctx, r.AnyOf, r.options())
		return answer{"token": granted.Token, "names": granted.Names}, err
	}
	if (r.Op == "acquire" || r.Op == "acquire_as") && (r.hasTerms() || r.Labels != nil) {
		granted, err := d.locker(r).Acquire(ctx, r.Name, r.options())
		return answer{"token": granted.Token, "names": granted.Names}, err
	}
	switch r.Op {
	case "acquire":
		token, err := d.client.Acquire(ctx, r.Name, seconds(r.TTL), seconds(r.Wait))
		return answer{"token": token, "names": []string{r.Name}}, err
	case "acquire_as":
		token, err := d.client.AcquireAs(ctx, r.Name, r.Owner, seconds(r.TTL))
		return answer{"token": token, "names": []string{r.Name}}, err
	case "renew":
		return answer{}, d.client.Renew(ctx, r.Name, r.Token, seconds(r.TTL))
	case "release":
		return answer{}, d.client.Release(ctx, r.Name, r.Token)
	case "lock":
		return d.lock(ctx, r)
	case "held":
		lock := d.guard(r)
		return answer{"held": lock.Held(), "valid_for": lock.ValidFor().Seconds(), "reason": reason(lock)}, nil
	case "lost":
		select {
		case <-d.guard(r).Context().Done():
			return answer{"lost": true, "reason": reason(d.guard(r))}, nil
		case <-time.After(seconds(r.Within)):
			return answer{"lost": false, "reason": nil}, nil
		}
	case "unlock":
		return answer{}, d.unlock(r)
	case "join":
		return d.join()
	case "nest":
		return answer{}, d.nest(ctx, r)
	case "lock_many":
		return answer{}, d.lockMany(ctx, r)
	case "held_many":
		return answer{"held": d.heldMany(r.prefix())}, nil
	case "unlock_many":
		return answer{}, d.unlockMany(r.prefix())
	case "burst":
		return d.burst(ctx, r), nil
	case "with":
		return d.with(ctx, r)
	case "cancel":
		ctx, cancel := context.WithCancel(ctx)
		after, _ := r.After.(float64)
		defer time.AfterFunc(seconds(after), cancel).Stop()
		said, err := d.lock(ctx, r)
		if errors.Is(err, context.Canceled) {
			return answer{"cancelled": true}, nil
		}
		return said, err
	case "get":
		info, err := d.client.GetState(ctx, r.Name)
		return shown(info), err
	case "job":
		job, err := d.client.GetJob(ctx, r.Name)
		return shownJob(job), err
	case "list":
		names, locks := []string{}, []answer{}
		for info, err := range d.client.ListStates(ctx, r.prefix()) {
			if err != nil {
				return nil, err
			}
			names, locks = append(names, info.Name), append(locks, shown(info))
		}
		return answer{"names": names, "locks": locks}, nil
	case "watch":
		d.watch.open(ctx, d.client, r)
		return answer{}, nil
	case "next":
		return d.watch.next()
	case "unwatch":
		d.watch.close()
		return answer{}, nil
	case "break":
		freeIn, err := d.client.Break(ctx, r.Name, r.Fence, r.Reason, r.HolderIsDead)
		return answer{"free_in": freeIn.Seconds()}, err
	}
	log.Panicf("unknown op %q", r.Op)
	return nil, nil
}

func (r request) options() lockstead.Options {
	return lockstead.Options{
		TTL:        seconds(r.TTL),
		Wait:       seconds(r.Wait),
		UnlessDone: r.Keep > 0,
		Owner:      r.Owner,
		Delay:      seconds(r.Delay),
		Labels:     r.Labels,
	}
}

func (d *driver) locker(r request) lockstead.Locker {
	client := d.client
	if r.Second {
		client = d.second()
	}
	return client.With(lockstead.Terms{
		Shared: r.Shared, Limit: r.Limit, Permits: r.Permits, Also: r.Also,
		Schedule: r.Schedule, Zone: r.Zone, At: r.At,
	})
}

func (r request) guard() string { return cmp.Or(r.Guard, r.Name) }

func (r request) prefix() string { return *cmp.Or(r.Prefix, new(string)) }

func (r request) hasTerms() bool { return r.Shared || r.Limit != 0 || r.Permits != 0 || r.Also != nil }

func (d *driver) take(ctx context.Context, r request) (*lockstead.Lock, error) {
	if r.AnyOf != nil {
		return d.locker(r).LockAnyOf(ctx, r.AnyOf, r.options())
	}
	return d.locker(r).Lock(ctx, r.Name, r.options())
}

func (d *driver) run(ctx context.Context, name string, r request, work func(context.Context, *lockstead.Lock) error) error {
	if r.AnyOf != nil {
		return d.locker(r).RunAnyOf(ctx, r.AnyOf, r.options(), work)
	}
	return d.locker(r).RunOnce(ctx, name, seconds(r.Keep), r.options(), work)
}

func (d *driver) lock(ctx context.Context, r request) (answer, error) {
	lock, err := d.take(ctx, r)
	if err != nil {
		return nil, err
	}
	d.locks.Store(r.guard(), lock)
	return answer{
		"token": lock.Token, "fence": lock.Fence, "names": lock.Names(), "valid_for": lock.ValidFor().Seconds(),
		"period": instant(lock.Period),
	}, nil
}

func (d *driver) guard(r request) *lockstead.Lock {
	lock, _ := d.locks.Load(r.guard())
	return lock.(*lockstead.Lock)
}

func (d *driver) unlock(r request) error {
	lock := d.guard(r)
	d.locks.Delete(r.guard())
	if r.Keep > 0 {
		return lock.Keep(seconds(r.Keep))
	}
	return map[string]func() error{"": lock.Release, "done": lock.Done, "failed": lock.Fail}[r.Result]()
}

func (d *driver) nest(ctx context.Context, r request) error {
	return d.run(ctx, r.Name, *r.Outer, func(ctx context.Context, _ *lockstead.Lock) error {
		return d.run(ctx, r.Name, *r.Inner, func(context.Context, *lockstead.Lock) error { return nil })
	})
}

func (d *driver) lockMany(ctx context.Context, r request) error {
	for i := range r.Count {
		lock, err := d.locker(r).Lock(ctx, r.prefix()+strconv.Itoa(i), r.options())
		if err != nil {
			return err
		}
		d.crowds[r.prefix()] = append(d.crowds[r.prefix()], lock)
	}
	return nil
}

func (d *driver) heldMany(prefix string) (held int) {
	for _, lock := range d.crowds[prefix] {
		if lock.Held() {
			held++
		}
	}
	return held
}

func (d *driver) unlockMany(prefix string) (err error) {
	for _, lock := range d.crowds[prefix] {
		err = cmp.Or(err, lock.Release())
	}
	delete(d.crowds, prefix)
	return err
}

// burst starts all its callers at once. Each takes a lock, and releases it.
func (d *driver) burst(ctx context.Context, r request) answer {
	var done, unsent atomic.Int64
	var callers sync.WaitGroup
	for i := range r.Count {
		callers.Add(1)
		go func() {
			defer callers.Done()
			lock, err := d.locker(r).Lock(ctx, r.prefix()+strconv.Itoa(i%cmp.Or(r.Locks, r.Count)), r.options())
			if err == nil && lock.Release() == nil {
				done.Add(1)
			} else if errors.Is(err, lockstead.ErrUnavailable) && strings.Contains(err.Error(), "nothing was sent") {
				unsent.Add(1)
			}
		}()
	}
	callers.Wait()
	return answer{"done": done.Load(), "unsent": unsent.Load()}
}

var errWorkFailed = errors.New("the work failed")

func (d *driver) with(ctx context.Context, r request) (answer, error) {
	var said answer
	err := d.run(ctx, r.Name, r, func(ctx context.Context, lock *lockstead.Lock) error {
		logWork(r.Name)
		said = answer{"fence": lock.Fence, "names": lock.Names(), "period": instant(lock.Period)}
		select {
		case <-time.After(seconds(r.Work)):
		case <-ctx.Done():
		}
		if r.Fails {
			return errWorkFailed
		}
		return nil
	})
	if errors.Is(err, errWorkFailed) {
		return answer{"failed": true}, nil
	}
	return said, err
}

// logWork adds a line to the file LOCKSTEAD_WORK_LOG, so that a case can count how often the work ran.
func logWork(name string) {
	path := os.Getenv("LOCKSTEAD_WORK_LOG")
	if path == "" {
		return
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		log.Panic(err)
	}
	defer file.Close()
	if _, err := file.WriteString(name + "\n"); err != nil {
		log.Panic(err)
	}
}

// reason is why a lock was lost, or nil.
func reason(lock *lockstead.Lock) any {
	if reason := lock.LostReason(); reason != "" {
		return reason
	}
	return nil
}

func failure(err error) answer {
	var e *lockstead.Error
	if !errors.As(err, &e) {
		log.Panic(err)
	}
	kinds := map[error]string{
		lockstead.ErrHeld:        "held",
		lockstead.ErrNotHolder:   "not_holder",
		lockstead.ErrRefused:     "refused",
		lockstead.ErrUnavailable: "unavailable",
	}
	said := answer{"error": kinds[e.Kind], "message": e.Error()}
	if e.Kind == lockstead.ErrHeld {
		said["name"], said["fences"] = e.Lock.Name, fences(e.Lock.Holders)
		if e.Paused != "" {
			said["paused"] = e.Paused
		}
		said["period"], said["holder_period"] = instant(e.Period), instant(e.HolderPeriod)
		said["already_done"], said["success_fence"] = errors.Is(err, lockstead.ErrAlreadyDone), fenceOf(e.LastSuccess)
	}
	return said
}

// shown is a lock as get and list answer it.
func shown(info lockstead.LockState) answer {
	holders := []answer{}
	for _, holder := range info.Holders {
		terms := answer{"names": holder.Names, "permits": holder.Permits, "limit": nil}
		if holder.Limit > 0 {
			terms["limit"] = holder.Limit
		}
		holders = append(holders, terms)
	}
	return answer{
		"fences":        fences(info.Holders),
		"waiters":       len(info.Waiters),
		"holders":       holders,
		"holder_count":  info.HolderCount,
		"permits_taken": info.PermitsTaken,
	}
}

func shownJob(job *lockstead.Job) answer {
	if job == nil {
		return answer{"found": false}
	}
	return answer{
		"found":         true,
		"schedule":      job.Schedule,
		"zone":          job.Zone,
		"running":       job.Running,
		"success_fence": fenceOf(job.LastSuccess),
		"failure_fence": fenceOf(job.LastFailure),
	}
}

// fenceOf is the fence of a run, or nil.
func fenceOf(run *lockstead.JobRun) any {
	if run == nil {
		return nil
	}
	return run.Fence
}

// instant is a time, or nil if it is zero.
func instant(at time.Time) any {
	if at.IsZero() {
		return nil
	}
	return at
}

func fences(holders []lockstead.HolderState) []uint64 {
	fences := []uint64{}
	for _, holder := range holders {
		fences = append(fences, holder.Fence)
	}
	return fences
}

func seconds(number float64) time.Duration {
	return time.Duration(number * float64(time.Second))
}
