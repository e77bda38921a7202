package lockstead

// Tests with the real cluster at LOCKSTEAD_ENDPOINTS.

import (
	"context"
	"crypto/rand"
	"errors"
	"log"
	"os"
	"strings"
	"testing"
	"time"
)

// realCluster returns a client without a logger, a new name, and what the default logger gets.
func realCluster(t *testing.T) (client *Client, name string, logged *strings.Builder) {
	if os.Getenv("LOCKSTEAD_ENDPOINTS") == "" {
		t.Skip("LOCKSTEAD_ENDPOINTS is not set")
	}
	client, err := New("")
	if err != nil {
		t.Fatal(err)
	}
	logged, before := new(strings.Builder), log.Writer()
	log.SetOutput(logged)
	t.Cleanup(func() { log.SetOutput(before) })
	return client, "go/" + rand.Text(), logged
}

func noWork(context.Context, *Lock) error { return nil }

func TestJobFollowsTheClockOfAHostWhoseZoneHasAWrongName(t *testing.T) {
	client, name, logged := realCluster(t)
	tokyoContainer.pretend(t)
	next, err := client.DeclareJob(t.Context(), name+"/declared", "0 3 * * *", "", 0)
	if err != nil || next.UTC().Hour() != 18 {
		t.Errorf("got %v and %v", next, err)
	}
	lock, err := client.With(Terms{Schedule: "0 3 * * *"}).Lock(t.Context(), name, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Done(); err != nil || lock.Period.UTC().Hour() != 18 || strings.Count(logged.String(), "WARN") != 2 {
		t.Errorf("got %v and %v, and logged %q", lock.Period, err, logged)
	}
}

func TestDeclaredJobHasARecordBeforeItsFirstRun(t *testing.T) {
	client, name, _ := realCluster(t)
	next, err := client.DeclareJob(t.Context(), name, "@yearly", "UTC", 90*time.Minute)
	if err != nil || next.YearDay() != 1 || !next.After(time.Now()) {
		t.Fatalf("got %v and %v", next, err)
	}
	job, err := client.GetJob(t.Context(), name)
	if err != nil || job == nil || job.LastStart.Fence != 1 || !job.OverdueAt.Equal(next.Add(90*time.Minute)) {
		t.Errorf("got %+v and %v", job, err)
	}
}

func TestWrongDeclarationIsRefused(t *testing.T) {
	client, name, _ := realCluster(t)
	for _, test := range []struct {
		schedule     string
		overdueAfter time.Duration
		code         string
	}{{"never", 0, "invalid_field"}, {"", 0, ""}, {"@daily", -time.Nanosecond, ""}} {
		_, err := client.DeclareJob(t.Context(), name, test.schedule, "UTC", test.overdueAfter)
		if refused := new(Error); !errors.As(err, &refused) || refused.Kind != ErrRefused || refused.Code != test.code {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestPausedJobSaysWhy(t *testing.T) {
	client, name, _ := realCluster(t)
	job := client.With(Terms{Schedule: "@yearly", Zone: "UTC"})
	if err := job.Run(t.Context(), name, Options{}, noWork); err != nil {
		t.Fatal(err)
	}
	var done, paused *Error
	if err := job.Run(t.Context(), name, Options{}, noWork); !errors.As(err, &done) || done.Paused != "" {
		t.Errorf("got %+v", err)
	}
	pause := request{"/v1/admin/jobs/pause", object{"name": name, "reason": "a migration"}, decode[live]}
	if _, err := client.newRetryLoop(pause, client.budget(0)).call(t.Context()); err != nil {
		t.Fatal(err)
	}
	err := job.Run(t.Context(), name, Options{}, noWork)
	if !errors.Is(err, ErrAlreadyDone) || !errors.As(err, &paused) || paused.Paused != "a migration" ||
		!strings.Contains(err.Error(), "paused") || strings.Contains(err.Error(), "done") {
		t.Errorf("got %+v", err)
	}
}

// Calls that are made at the same time share batches.
func TestCallsAtTheSameTimeGetDifferentLocksOfAPool(t *testing.T) {
	client, name, _ := realCluster(t)
	var pool []string
	for letter := 'a'; letter <= 'z'; letter++ {
		pool = append(pool, name+"/"+string(letter))
	}
	locks := make(chan *Lock)
	for range pool {
		go func() {
			lock, err := client.LockAnyOf(t.Context(), pool, Options{})
			if err != nil {
				t.Error(err)
			}
			locks <- lock
		}()
	}
	taken := map[string]*Lock{}
	for range pool {
		if lock := <-locks; lock != nil {
			taken[lock.Name] = lock
		}
	}
	for _, name := range pool {
		if lock := taken[name]; lock == nil {
			t.Errorf("nobody got %s", name)
		} else if err := lock.Release(); err != nil {
			t.Error(err)
		}
	}
}
