package lockstead

import (
	"net/http"
	"testing"
)

func TestCleanupQueueIsBounded(t *testing.T) {
	client, _ := oneNode(t, func(asked) (int, string) { return http.StatusOK, `{"name":"a"}` })
	release := releaseRequest(byToken{name: "a", token: "t"})
	q := &cleanupQueue{workers: cleanupWorkersMax} // None of them takes a task.
	for range cleanupTasksMax + 1 {
		q.add(client, release)
	}
	if len(q.tasks) != cleanupTasksMax || q.workers != cleanupWorkersMax {
		t.Error(len(q.tasks), q.workers)
	}
}

func TestUnfinishedTaskWaitsForItsNextTurnUntilItIsTooOld(t *testing.T) {
	q := &cleanupQueue{workers: 1, tasks: []cleanupTask{{request: request{path: "second"}, since: now()}}}
	first := q.swap(q.swap(&cleanupTask{request: request{path: "first"}, since: now()}))
	if first == nil || first.path != "first" {
		t.Fatal(first)
	}
	first.since = now() - cleanupTaskAgeMax
	if second := q.swap(first); second == nil || second.path != "second" || q.swap(nil) != nil || q.workers != 0 {
		t.Error(second, q.tasks, q.workers)
	}
}
