// Callers measures how fast etcd, ZooKeeper, Redis or Lockstead grants or renews locks for a Go program. It prints the
// result as JSON. Any failure ends the process with a message.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// The TTL of locks and sessions outlasts a benchmark. Their expiry would be work during another system's turn.
	ttl          = time.Hour
	preparingMax = 1024 // callers that connect and take their locks at the same time
)

var ctx = context.Background()

// client has one connection or session, which ends with this process.
type client struct {
	acquire func(name string) (release func())
	hold    func(name string) (renew func()) // nil if the system can't renew one lock
}

// sharing says whether several goroutines use a client.
type sharing bool

const (
	separate sharing = false
	shared   sharing = true
)

var systems = map[string]func(address string, form sharing) client{
	"etcd": newEtcd, "zookeeper": newZooKeeper, "redis": newRedis, "lockstead": newLockstead,
}

// labels is the value of a peer's lock. It has what Lockstead's Go client sends with each acquire by default.
var labels = string(must(json.Marshal(map[string]string{
	"host": must(os.Hostname()), "pid": fmt.Sprint(os.Getpid()), "program": filepath.Base(must(os.Executable())),
})))

func main() {
	log.SetFlags(0)
	callers := flag.Int("callers", 16, "the number of busy callers, each with a lock of its own")
	isShared := flag.Bool("shared", false, "all callers share one client, and don't have a connection each")
	seconds := flag.Int("seconds", 2, "how long to measure")
	arrivals := flag.Int("arrivals", 100, "latency: the mean number of timed acquires per second")
	leaderPid := flag.Int("leader-pid", 0, "also measure the CPU time of this process, and that of the callers")
	keysFile := flag.String("keys", "", "lockstead: a file with an API key or a JWT on each line. The clients take them in turn")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: callers [options] etcd|zookeeper|redis|lockstead acquire|renew|latency LEADER_HOST:PORT")
		flag.PrintDefaults()
	}
	flag.Parse()
	system, workload := systems[flag.Arg(0)], flag.Arg(1)
	isKnown := system != nil && slices.Contains([]string{"acquire", "renew", "latency"}, workload)
	if !isKnown || flag.NArg() != 3 || min(*callers, *seconds, *arrivals) < 1 {
		flag.Usage()
		os.Exit(2)
	}
	if *keysFile != "" {
		locksteadKeys = strings.Fields(string(must(os.ReadFile(*keysFile))))
		expect(len(locksteadKeys) > 0, "the file of -keys is empty")
	}
	common := sync.OnceValue(func() client { return system(flag.Arg(2), shared) })
	connect := common
	if !*isShared {
		connect = func() client { return system(flag.Arg(2), separate) }
	}
	jobs, length := prepare(workload, *callers, connect), time.Duration(*seconds)*time.Second
	var result map[string]float64
	if workload == "latency" {
		times := latencies(jobs, common(), *arrivals, length)
		result = map[string]float64{"p50_ms": percentileMs(times, 50), "p99_ms": percentileMs(times, 99)}
	} else if *leaderPid != 0 {
		leaderShare, ownShare := cpuShare(*leaderPid, length), cpuShare(os.Getpid(), length)
		rate := perSecond(jobs, length)
		result = map[string]float64{
			"per_second": rate, "leader_cpu_us": 1e6 * leaderShare() / rate, "callers_cpu_us": 1e6 * ownShare() / rate,
		}
	} else {
		result = map[string]float64{"per_second": perSecond(jobs, length)}
	}
	check(json.NewEncoder(os.Stdout).Encode(result))
}

// prepare returns the job that each caller repeats. Callers get ready side by side, because each needs some round trips.
func prepare(workload string, callers int, connect func() client) []func() {
	jobs := make([]func(), callers)
	var ready sync.WaitGroup
	preparing := make(chan struct{}, preparingMax)
	for i := range jobs {
		preparing <- struct{}{}
		ready.Go(func() {
			defer func() { <-preparing }()
			if c, name := connect(), rand.Text(); workload == "renew" {
				expect(c.hold != nil, "this system can't renew one lock")
				jobs[i] = c.hold(name)
			} else {
				jobs[i] = func() { c.acquire(name)() }
			}
		})
	}
	ready.Wait()
	return jobs
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect(isTrue bool, otherwise string) {
	if !isTrue {
		check(errors.New(otherwise))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
