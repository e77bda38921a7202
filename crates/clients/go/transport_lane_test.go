package lockstead

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"
)

func TestTryEndsEvenIfItsCallIsBusy(t *testing.T) {
	loop := new(Client).newRetryLoop(greeting, budget{})
	ended := make(chan struct{})
	go func() {
		for range 3 {
			(&try{ended: loop.ended}).end()
		}
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Fatal("a batch would wait for this call")
	}
	for range 3 {
		<-loop.ended
	}
}

func TestLaneForgetsTriesHoweverTheyEnd(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	client, _ := oneNode(t, func(r asked) (int, string) {
		if *r.body.Name == "cancelled" {
			cancel()
			return 0, ""
		}
		return http.StatusOK, granted(30_000)
	})
	if err := client.Renew(ctx, "answered", "t", 0); err != nil {
		t.Fatal(err)
	}
	if err := client.Renew(ctx, "cancelled", "t", 0); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	underWay := func() int {
		l := &client.nodes.given[0].renewals
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.underWay
	}
	for giveUp := time.Now().Add(30 * time.Second); underWay() != 0; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(giveUp) {
			t.Fatal("tries under way: ", underWay())
		}
	}
}
