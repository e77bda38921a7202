// Go's lock libraries, with their default settings, through a follower. Run by test_libraries.py.
package libraries

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const (
	contenders = 4
	// The turns that the contenders take before the failover, and again after it.
	turnsPerPhase = 40
	// That of redsync. bsm/redislock has no default.
	ttl = 8 * time.Second
	// Below the TTL, so a lock that was left behind exceeds it.
	pauseMax = 6 * time.Second
)

var errHeld = errors.New("somebody else holds the lock")

// A hold is a lock that was taken.
type hold struct{ extend, release func() error }

// A taker is one client's way to try for one lock.
type taker func() (hold, error)

// A library tries once to take a lock. It returns errHeld if that is the only reason why it can't.
type library func(ctx context.Context, client *redis.Client, name string) (hold, error)

func withRedsync(_ context.Context, client *redis.Client, name string) (hold, error) {
	mutex := redsync.New(goredis.NewPool(client)).NewMutex(name)
	confirmed := func(call func() (bool, error)) func() error {
		return func() error {
			ok, err := call()
			if !ok && err == nil {
				return errors.New("not confirmed")
			}
			return err
		}
	}
	err := mutex.TryLock()
	if taken := new(redsync.ErrTaken); errors.As(err, &taken) {
		err = errHeld
	}
	return hold{confirmed(mutex.Extend), confirmed(mutex.Unlock)}, err
}

func withRedislock(ctx context.Context, client *redis.Client, name string) (hold, error) {
	lock, err := redislock.Obtain(ctx, client, name, ttl, nil)
	if errors.Is(err, redislock.ErrNotObtained) {
		err = errHeld
	}
	return hold{func() error { return lock.Refresh(ctx, ttl, nil) }, func() error { return lock.Release(ctx) }}, err
}

// forEachLibrary runs a case with a lock of its own. Each call of connect makes a new client.
func forEachLibrary(t *testing.T, run func(t *testing.T, name string, connect func() taker)) {
	for label, take := range map[string]library{"redsync": withRedsync, "redislock": withRedislock} {
		t.Run(label, func(t *testing.T) {
			name := rand.Text()
			run(t, name, func() taker {
				client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Getenv("REDIS_PORT")})
				t.Cleanup(func() { expect(t, client.Close(), nil) })
				return func() (hold, error) { return take(t.Context(), client, name) }
			})
		})
	}
}

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

// output runs the program that an environment variable names.
func output(t *testing.T, variable string, arguments ...string) string {
	t.Helper()
	command := exec.Command(os.Getenv(variable), arguments...)
	var stderr strings.Builder
	command.Stderr = &stderr
	stdout, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", command, err, &stderr)
	}
	return strings.TrimSpace(string(stdout))
}

func TestALockExcludesOthersUntilItIsReleased(t *testing.T) {
	forEachLibrary(t, func(t *testing.T, _ string, connect func() taker) {
		first, err := connect()()
		expect(t, err, nil)
		expect(t, first.extend(), nil)
		_, err = connect()()
		expect(t, err, errHeld)
		expect(t, first.release(), nil)

		second, err := connect()()
		expect(t, err, nil)
		if first.extend() == nil || first.release() == nil {
			t.Fatal("the first holder has changed the lock of the second")
		}
		expect(t, second.release(), nil)
	})
}

func TestANativeHolderExcludesTheLibrary(t *testing.T) {
	forEachLibrary(t, func(t *testing.T, name string, connect func() taker) {
		take := connect()
		token := output(t, "LOCKSTEAD", "acquire", name)
		_, err := take()
		expect(t, err, errHeld)
		output(t, "LOCKSTEAD", "release", name, "--token", token)
		held, err := take()
		expect(t, err, nil)
		expect(t, held.release(), nil)
	})
}

// A counter loses an update if two goroutines add to it at once. The other fields are for the report.
type counter struct {
	value atomic.Int64

	mutex    sync.Mutex
	turns    int64
	lastTurn time.Time
	pause    time.Duration
}

// addIfFree takes one turn, unless somebody else holds the lock.
func (c *counter) addIfFree(take taker) error {
	held, err := take()
	if errors.Is(err, errHeld) {
		time.Sleep(10 * time.Millisecond)
		return nil
	} else if err != nil {
		return err
	}
	before := c.value.Load()
	// The work: long enough for a second holder to overlap with it.
	time.Sleep(10 * time.Millisecond)
	c.value.Store(before + 1)

	c.mutex.Lock()
	c.turns, c.lastTurn, c.pause = c.turns+1, time.Now(), max(c.pause, time.Since(c.lastTurn))
	c.mutex.Unlock()
	return held.release()
}

func (c *counter) awaitTurns(t *testing.T) {
	for goal := c.value.Load() + turnsPerPhase; c.value.Load() < goal && !t.Failed(); {
		time.Sleep(5 * time.Millisecond)
	}
}

func TestContendersTakeTurnsWhileTheLeaderIsKilled(t *testing.T) {
	forEachLibrary(t, func(t *testing.T, _ string, connect func() taker) {
		shared := counter{lastTurn: time.Now()}
		var isOver atomic.Bool
		var running sync.WaitGroup
		stop := func() { isOver.Store(true); running.Wait() }
		defer stop()
		for range contenders {
			take := connect()
			running.Go(func() {
				for !isOver.Load() && !t.Failed() {
					if err := shared.addIfFree(take); err != nil {
						t.Error(err)
					}
				}
			})
		}
		shared.awaitTurns(t)
		output(t, "FAIL_OVER")
		shared.awaitTurns(t)
		stop()

		t.Logf("%d turns, longest pause %d ms", shared.turns, shared.pause.Milliseconds())
		if shared.value.Load() != shared.turns {
			t.Errorf("two clients held the lock at once: the counter is %d", shared.value.Load())
		}
		if shared.pause > pauseMax {
			t.Error("nobody got the lock for too long")
		}
	})
}
