package main

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peers/alarm"
)

const warmUp = 200 * time.Millisecond // before anything counts

// perSecond repeats all jobs side by side, and returns how many are done per second.
//
// Each caller times a whole number of its own jobs, and the rate is the number of callers divided by the mean time of a
// job (Little's law). On a slow link callers move in step and finish only a few jobs per second, so a count within a
// fixed window could be wrong by a whole wave.
func perSecond(jobs []func(), length time.Duration) float64 {
	begin := time.Now().Add(warmUp)
	end := begin.Add(length)
	var done, nanoseconds atomic.Int64
	var counting sync.WaitGroup
	counting.Add(len(jobs))
	var callers busyCallers
	defer callers.stop()
	for _, job := range jobs {
		callers.Go(func() {
			_, first := repeatUntil(job, begin)
			count, last := repeatUntil(job, end)
			done.Add(count)
			nanoseconds.Add(last.Sub(first).Nanoseconds())
			counting.Done()
			callers.repeat(job) // The load must stay the same for the callers that still count.
		})
	}
	counting.Wait()
	return float64(len(jobs)) * float64(done.Load()) / time.Duration(nanoseconds.Load()).Seconds()
}

// latencies keeps the jobs busy, and times acquires of other locks that arrive as a Poisson process.
//
// No acquire waits for an earlier one, and each is timed from its planned arrival. So a stall counts for every acquire
// that it delays. The seed is fixed, so that all systems get the same bursts.
func latencies(jobs []func(), c client, arrivalsPerSecond int, length time.Duration) []time.Duration {
	var callers busyCallers
	defer callers.stop()
	for _, job := range jobs {
		callers.Go(func() { callers.repeat(job) })
	}
	c.acquire(rand.Text())() // opens the connection
	timer, gaps := must(alarm.New()), mathrand.New(mathrand.NewPCG(1, 1))
	defer timer.Close()
	times := make([]time.Duration, arrivalsPerSecond*int(length.Seconds()))
	var done sync.WaitGroup
	next := time.Now().Add(warmUp)
	for i := range times {
		next = next.Add(time.Duration(gaps.ExpFloat64() * float64(time.Second) / float64(arrivalsPerSecond)))
		planned, name := next, rand.Text()
		check(timer.SleepUntil(planned))
		done.Go(func() {
			release := c.acquire(name)
			times[i] = time.Since(planned)
			release()
		})
	}
	done.Wait()
	return times
}

// percentileMs returns a percentile by the nearest rank.
func percentileMs(times []time.Duration, percent int) float64 {
	rank := (len(times)*percent + 99) / 100
	return slices.Sorted(slices.Values(times))[rank-1].Seconds() * 1000
}

// repeatUntil does a job at least once, and returns after the first one that ends past the deadline.
func repeatUntil(job func(), deadline time.Time) (count int64, ended time.Time) {
	for ended.Before(deadline) {
		job()
		count, ended = count+1, time.Now()
	}
	return count, ended
}

// busyCallers are the goroutines that keep a system under load.
type busyCallers struct {
	sync.WaitGroup
	isStopped atomic.Bool
}

func (b *busyCallers) repeat(job func()) {
	for !b.isStopped.Load() {
		job()
	}
}

// stop lets each caller finish its job, so that no request is left over when another system's turn begins.
func (b *busyCallers) stop() {
	b.isStopped.Store(true)
	b.Wait()
}
