// Crowds puts a cluster of Lockstead, etcd or ZooKeeper under strain, with each system's usual mutex. It prints the result
// as JSON.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	patience   = 5 * time.Second       // of each caller in a surge
	normalTime = 50 * time.Millisecond // An acquire and its release take no longer once a surge is over.
	takers     = 1024                  // goroutines that take guards
)

var (
	count   = flag.Int("count", 1, "surge: callers per second; hold, guards: locks; hand-over: contenders")
	seconds = flag.Int("seconds", 12, "how long to measure")
	ttl     = flag.Duration("ttl", 10*time.Second, "of each lock; 0 is Lockstead's default")
	wait    = flag.Duration("wait", 0, "surge: how long Lockstead's callers may wait for a lock")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	system := systems[flag.Arg(0)]
	workload := map[string]func(func() locker) map[string]float64{
		"surge": surge, "hold": hold, "guards": guards, "hand-over": handOver,
	}[flag.Arg(1)]
	if system == nil || workload == nil || flag.NArg() != 3 || min(*count, *seconds) < 1 {
		log.Fatal("usage: crowds [options] etcd|zookeeper|lockstead surge|hold|guards|hand-over ADDRESSES")
	}
	check(json.NewEncoder(os.Stdout).Encode(workload(func() locker { return system(flag.Arg(2)) })))
}

// readyUntilTold prints a line and waits for one, so that several of these programs can act at the same moment.
func readyUntilTold() {
	fmt.Println("ready")
	_, _ = fmt.Scanln()
}

// surge starts callers at a fixed rate, whatever the responses. Each takes and releases a lock of its own. After the last
// one it measures how long it takes until a new caller is served as quickly as usual.
func surge(connect func() locker) map[string]float64 {
	lock, prefix := connect(), "surge-"+rand.Text()
	cycle := func(name string) bool {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		held, err := lock(ctx, name, *wait)
		return err == nil && held.release() == nil
	}
	cycle(prefix)
	readyUntilTold()
	began, length := time.Now(), time.Duration(*seconds)*time.Second
	var done atomic.Int64
	arrived := 0
	for ; time.Since(began) < length; arrived++ {
		time.Sleep(time.Until(began.Add(time.Duration(arrived) * time.Second / time.Duration(*count))))
		go func(number int) {
			if cycle(fmt.Sprint(prefix, number)) {
				done.Add(1)
			}
		}(arrived)
	}
	ended, result := time.Now(), map[string]float64{}
	result["offered"], result["done"] = float64(arrived)/length.Seconds(), float64(done.Load())/length.Seconds()
	for time.Since(ended) < time.Minute {
		asked := time.Now()
		result["normal_after"] = asked.Sub(ended).Seconds()
		if cycle(prefix+rand.Text()) && time.Since(asked) <= normalTime {
			break
		}
	}
	return result
}

// hold keeps locks alive until it is told to stop, and counts those that it has lost.
func hold(connect func() locker) map[string]float64 {
	lock, holds := connect(), []held(nil)
	for number := range *count {
		holds = append(holds, must(lock(context.Background(), fmt.Sprint("bystander-", number), 0)))
	}
	return keep(holds)
}

// guards is hold for very many locks, with random names.
func guards(connect func() locker) map[string]float64 {
	lock, holds := connect(), make([]held, *count)
	var taking sync.WaitGroup
	for first := range takers {
		taking.Go(func() {
			for i := first; i < len(holds); i += takers {
				holds[i] = must(lock(context.Background(), rand.Text(), 0))
			}
		})
	}
	taking.Wait()
	return keep(holds)
}

func keep(holds []held) map[string]float64 {
	readyUntilTold()
	lost := 0.0
	for _, one := range holds {
		if !one.isHeld() {
			lost++
		}
	}
	return map[string]float64{"lost": lost}
}

// handOver has contenders with a client each pass one lock around.
func handOver(connect func() locker) map[string]float64 {
	name := "contended-" + rand.Text()
	var turns, inside atomic.Int64
	var hadATurn sync.WaitGroup
	for range *count {
		lock := connect()
		hadATurn.Add(1)
		go func() {
			for noteTurn := sync.OnceFunc(hadATurn.Done); ; noteTurn() {
				one := must(lock(context.Background(), name, time.Minute))
				if inside.Add(1) != 1 {
					log.Fatal("the lock has two holders")
				}
				turns.Add(1)
				inside.Add(-1)
				check(one.release())
			}
		}()
	}
	hadATurn.Wait()
	before := turns.Load()
	time.Sleep(time.Duration(*seconds) * time.Second)
	return map[string]float64{"done": float64(turns.Load()-before) / float64(*seconds)}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
