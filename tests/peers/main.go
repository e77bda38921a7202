// Peers measures how many locks etcd, ZooKeeper, Redis or Lockstead grants or renews per second for a Go program.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/samuel/go-zookeeper/zk"
	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/etcdserverpb"
	"lockstead"
)

const (
	warmUp = 300 * time.Millisecond // before anything counts
	ttl    = time.Minute            // of a lock that is renewed, or soon released
)

var (
	isShared = flag.Bool("shared", false, "all callers share one client, and don't have a connection each")
	ctx      = context.Background()
)

// client has one connection or session, which ends with this process. Any failure ends the process, too.
type client struct {
	cycle func(name string)                // takes a lock and releases it
	hold  func(name string) (renew func()) // nil if the system can't renew one lock
}

var systems = map[string]func(nodes []string) client{
	"etcd": newEtcd, "zookeeper": newZooKeeper, "redis": newRedis, "lockstead": newLockstead,
}

func main() {
	log.SetFlags(0)
	callers := flag.Int("callers", 16, "the number of callers, each with a lock of its own")
	seconds := flag.Int("seconds", 3, "how long to measure")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: peers [options] etcd|zookeeper|redis|lockstead acquire|renew HOST:PORT,...")
		flag.PrintDefaults()
	}
	flag.Parse()
	connect, workload := systems[flag.Arg(0)], flag.Arg(1)
	if connect == nil || workload != "acquire" && workload != "renew" || flag.NArg() != 3 || *callers < 1 || *seconds < 1 {
		flag.Usage()
		os.Exit(2)
	}
	var c client
	jobs := make([]func(), *callers)
	for i := range jobs {
		if i == 0 || !*isShared {
			c = connect(strings.Split(flag.Arg(2), ","))
		}
		if name, cycle := rand.Text(), c.cycle; workload == "acquire" {
			jobs[i] = func() { cycle(name) }
		} else {
			expect(c.hold != nil, "this system can't renew one lock")
			jobs[i] = c.hold(name)
		}
	}
	fmt.Printf("%.0f\n", perSecond(jobs, time.Duration(*seconds)*time.Second))
}

// perSecond repeats all jobs side by side, and returns how many are done per second.
func perSecond(jobs []func(), length time.Duration) float64 {
	var done atomic.Int64
	for _, job := range jobs {
		go func() {
			for {
				job()
				done.Add(1)
			}
		}()
	}
	time.Sleep(warmUp)
	begin, before := time.Now(), done.Load()
	time.Sleep(length)
	count := done.Load() - before
	expect(count > 0, "nothing was done in time")
	return float64(count) / time.Since(begin).Seconds()
}

// newEtcd connects to the leader, as Lockstead's clients do. Locks that are soon released share the lease of the client.
func newEtcd(nodes []string) client {
	dial := func(node string) *clientv3.Client {
		return must(clientv3.New(clientv3.Config{Endpoints: []string{node}}))
	}
	etcd := dial(leader(nodes, func(node string) bool {
		asked := dial(node)
		defer asked.Close()
		status := must(asked.Status(ctx, node))
		return status.Leader == status.Header.MemberId
	}))
	take := func(name string, lease clientv3.LeaseID) (revision int64) {
		isFree := clientv3.Compare(clientv3.CreateRevision(name), "=", 0)
		taken := must(etcd.Txn(ctx).If(isFree).Then(clientv3.OpPut(name, "", clientv3.WithLease(lease))).Commit())
		expect(taken.Succeeded, "a lock was refused")
		return taken.Header.Revision
	}
	session := must(etcd.Grant(ctx, int64(time.Hour.Seconds()))).ID
	stream := must(etcdserverpb.NewLeaseClient(etcd.ActiveConnection()).LeaseKeepAlive(ctx))
	keepAlive := pipeline(stream.Send, func() error { return nil }, stream.Recv)
	return client{
		cycle: func(name string) {
			isOurs := clientv3.Compare(clientv3.CreateRevision(name), "=", take(name, session))
			expect(must(etcd.Txn(ctx).If(isOurs).Then(clientv3.OpDelete(name)).Commit()).Succeeded, "a lock was lost")
		},
		hold: func(name string) func() {
			lease := must(etcd.Grant(ctx, int64(ttl.Seconds()))).ID
			take(name, lease)
			return func() {
				expect(keepAlive(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(lease)}).TTL > 0, "a lock was lost")
			}
		},
	}
}

// newZooKeeper connects to the leader. ZooKeeper renews sessions, not locks.
func newZooKeeper(nodes []string) client {
	node := leader(nodes, func(node string) bool {
		asked := must(net.Dial("tcp", node))
		defer asked.Close()
		must(io.WriteString(asked, "srvr"))
		return strings.Contains(string(must(io.ReadAll(asked))), "Mode: leader")
	})
	conn, _, err := zk.Connect([]string{node}, ttl, zk.WithLogInfo(false))
	check(err)
	_, _, err = conn.Exists("/") // waits for the session
	check(err)
	return client{cycle: func(name string) {
		check(conn.Delete(must(conn.Create("/"+name, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))), 0))
	}}
}

func newRedis(nodes []string) client {
	conn := must(redis.Dial("tcp", nodes[0]))
	load := func(action string) any {
		return must(conn.Do("SCRIPT", "LOAD", "if redis.call('get', KEYS[1]) == ARGV[1] then return "+action+" end return 0"))
	}
	release, renew := load("redis.call('del', KEYS[1])"), load("redis.call('pexpire', KEYS[1], ARGV[2])")
	do := pipeline(func(words []any) error { return conn.Send(words[0].(string), words[1:]...) }, conn.Flush, conn.Receive)
	take := func(name string) (token string) {
		token = rand.Text()
		expect(do([]any{"SET", name, token, "NX", "PX", ttl.Milliseconds()}) == "OK", "a lock was refused")
		return token
	}
	return client{
		cycle: func(name string) {
			expect(do([]any{"EVALSHA", release, 1, name, take(name)}) == int64(1), "a lock was lost")
		},
		hold: func(name string) func() {
			words := []any{"EVALSHA", renew, 1, name, take(name), ttl.Milliseconds()}
			return func() { expect(do(words) == int64(1), "a lock was lost") }
		},
	}
}

func newLockstead(nodes []string) client {
	c := must(lockstead.New(strings.Join(nodes, ",")))
	return client{
		cycle: func(name string) { check(c.Release(ctx, name, must(c.Acquire(ctx, name, ttl, 0)))) },
		hold: func(name string) func() {
			token := must(c.Acquire(ctx, name, ttl, 0))
			return func() { check(c.Renew(ctx, name, token, 0)) }
		},
	}
}

// pipeline makes calls over a stream whose answers come in the order of the requests. Callers that share the stream
// don't wait for each other's answers, and requests that are ready together are flushed together.
func pipeline[Request, Answer any](send func(Request) error, flush func() error, receive func() (Answer, error)) func(Request) Answer {
	if !*isShared {
		return func(request Request) Answer {
			check(cmp.Or(send(request), flush()))
			return must(receive())
		}
	}
	type call struct {
		request Request
		answer  chan Answer
	}
	ready, sent := make(chan call, 1024), make(chan call, 1024)
	go func() {
		for c := range ready {
			check(send(c.request))
			if len(ready) == 0 || len(sent) == cap(sent) {
				check(flush())
			}
			sent <- c
		}
	}()
	go func() {
		for c := range sent {
			c.answer <- must(receive())
		}
	}()
	return func(request Request) Answer {
		c := call{request, make(chan Answer, 1)}
		ready <- c
		return <-c.answer
	}
}

var knownLeader string

// leader returns the node that leads. Only the first client asks.
func leader(nodes []string, leads func(node string) bool) string {
	for _, node := range nodes {
		if knownLeader == "" && leads(node) {
			knownLeader = node
		}
	}
	expect(knownLeader != "", "no node leads")
	return knownLeader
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
		log.Fatalf("%s: %v", flag.Arg(0), err)
	}
}
