package lockstead

import (
	"net/http"
	"testing"
)

func TestChoresAreBounded(t *testing.T) {
	client, _ := oneNode(t, func(asked) (int, string) { return http.StatusOK, `{"name":"a"}` })
	release := releaseRequest(byToken{name: "a", token: "t"})
	all := &chores{workers: choresAtOnceMax} // None of them takes a chore.
	for range choresMax + 1 {
		all.add(client, release)
	}
	if len(all.queue) != choresMax || all.workers != choresAtOnceMax {
		t.Error(len(all.queue), all.workers)
	}
}

func TestUnfinishedChoreWaitsForItsNextTurnUntilItIsTooOld(t *testing.T) {
	all := &chores{workers: 1, queue: []chore{{request: request{path: "second"}, since: now()}}}
	first := all.swap(all.swap(&chore{request: request{path: "first"}, since: now()}))
	if first == nil || first.path != "first" {
		t.Fatal(first)
	}
	first.since = now() - choreAgeMax
	if second := all.swap(first); second == nil || second.path != "second" || all.swap(nil) != nil || all.workers != 0 {
		t.Error(second, all.queue, all.workers)
	}
}
