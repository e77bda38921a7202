// Holders runs many clients, each with its own connections and one lock with the default TTL. It reads the cluster's address,
// its CA and an API key from the usual variables. Beside them, it can send a steady stream of new clients.
//
// It prints "ready", and starts the clients once it has read a line. For each further line, it prints a report as JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"lockstead"
)

const (
	ttl           = 30 * time.Second
	renewInterval = ttl / 4
	// A lock with less time left has waited for its renewal for over a second. Clients keep a margin of 1 %.
	punctualMin = ttl - ttl/100 - renewInterval - time.Second
)

var (
	count     = flag.Int("count", 1, "clients")
	ramp      = flag.Duration("ramp", time.Second, "the clients start evenly over this time")
	prefix    = flag.String("prefix", "fleet", "of the locks' names")
	isStandIn = flag.Bool("stand-in", false, "use a cheaper client than Lockstead's")
	visitors  = flag.Int("visitors", 0, "new clients in each second")
)

// lease says for how long a lock is surely held. That is 0 for good once the lock is lost.
type lease interface{ ValidFor() time.Duration }

// taker makes one attempt to take its client's lock.
type taker func(name string) (lease, error)

type report struct {
	Granted int `json:"granted"`
	Lost    int `json:"lost"`
	// Locks that are still held, but whose renewal is over a second late.
	Late int `json:"late"`
	// The least time that a lock which is still held has left, in seconds.
	LeftMin float64 `json:"left_min"`
	// The visitors that have got their lock or given up so far, and those that have got it.
	Visitors int `json:"visitors"`
	Served   int `json:"served"`
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	// Thousands of warnings about one failover would cost CPU time.
	slog.SetLogLoggerLevel(slog.LevelError)
	takers := make([]taker, *count)
	for i := range takers {
		if *isStandIn {
			takers[i] = newStandIn().take
		} else {
			takers[i] = newClient()
		}
	}
	fmt.Println("ready")
	lines := bufio.NewScanner(os.Stdin)
	lines.Scan()

	leases := make([]atomic.Value, *count)
	for i, take := range takers {
		time.AfterFunc(*ramp*time.Duration(i)/time.Duration(*count), func() {
			leases[i].Store(insist(take, fmt.Sprintf("%s/%d", *prefix, i)))
		})
	}
	var stream visits
	if *visitors > 0 {
		go stream.start(*visitors)
	}
	for lines.Scan() {
		result := reportOn(leases)
		result.Visitors, result.Served = stream.counts()
		check(json.NewEncoder(os.Stdout).Encode(result))
	}
}

func newClient() taker {
	client, err := lockstead.New("")
	check(err)
	return func(name string) (lease, error) {
		return client.Lock(context.Background(), name, lockstead.Options{})
	}
}

// insist tries again after a failure, as a supervisor does with a program that can't get its lock.
func insist(take taker, name string) lease {
	for {
		if held, err := take(name); err == nil {
			return held
		}
		time.Sleep(time.Second)
	}
}

func reportOn(leases []atomic.Value) report {
	result := report{LeftMin: ttl.Seconds()}
	for i := range leases {
		held, isGranted := leases[i].Load().(lease)
		if !isGranted {
			continue
		}
		result.Granted++
		left := held.ValidFor()
		if left <= 0 {
			result.Lost++
			continue
		}
		if left < punctualMin {
			result.Late++
		}
		result.LeftMin = min(result.LeftMin, left.Seconds())
	}
	return result
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
