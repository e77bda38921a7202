package main

import (
	"cmp"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/go-zookeeper/zk"
	"github.com/gomodule/redigo/redis"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"lockstead"
)

const pipelinedMax = 4096 // requests that wait for their answers on one stream

// newEtcd locks with a transaction. Locks that are soon released share the lease of the client.
func newEtcd(address string, form sharing) client {
	etcd := must(clientv3.New(clientv3.Config{Endpoints: []string{address}}))
	take := func(name string, lease clientv3.LeaseID) (revision int64) {
		isFree := clientv3.Compare(clientv3.CreateRevision(name), "=", 0)
		taken := must(etcd.Txn(ctx).If(isFree).Then(clientv3.OpPut(name, labels, clientv3.WithLease(lease))).Commit())
		expect(taken.Succeeded, "a lock was refused")
		return taken.Header.Revision
	}
	session := must(etcd.Grant(ctx, int64(ttl.Seconds()))).ID
	// One stream for all renewals is cheaper than KeepAliveOnce, which opens a stream for each.
	openStream := sync.OnceValue(func() func(*etcdserverpb.LeaseKeepAliveRequest) *etcdserverpb.LeaseKeepAliveResponse {
		stream := must(etcdserverpb.NewLeaseClient(etcd.ActiveConnection()).LeaseKeepAlive(ctx))
		return pipeline(form, stream.Send, func() error { return nil }, stream.Recv)
	})
	return client{
		acquire: func(name string) func() {
			isOurs := clientv3.Compare(clientv3.CreateRevision(name), "=", take(name, session))
			return func() {
				expect(must(etcd.Txn(ctx).If(isOurs).Then(clientv3.OpDelete(name)).Commit()).Succeeded, "a lock was lost")
			}
		},
		hold: func(name string) func() {
			lease, keepAlive := must(etcd.Grant(ctx, int64(ttl.Seconds()))).ID, openStream()
			take(name, lease)
			return func() {
				expect(keepAlive(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(lease)}).TTL > 0, "a lock was lost")
			}
		},
	}
}

// newZooKeeper locks with an ephemeral node. ZooKeeper renews sessions, not locks.
func newZooKeeper(address string, _ sharing) client {
	conn, _, err := zk.Connect([]string{address}, ttl, zk.WithLogInfo(false))
	check(err)
	_, _, err = conn.Exists("/") // waits for the session
	check(err)
	value, everybody := []byte(labels), zk.WorldACL(zk.PermAll)
	return client{acquire: func(name string) func() {
		path := must(conn.Create("/"+name, value, zk.FlagEphemeral, everybody))
		return func() { check(conn.Delete(path, 0)) }
	}}
}

// newRedis locks with SET NX. Scripts compare the value before they release or renew.
func newRedis(address string, form sharing) client {
	conn := must(redis.Dial("tcp", address))
	load := func(action string) any {
		return must(conn.Do("SCRIPT", "LOAD", "if redis.call('get', KEYS[1]) == ARGV[1] then return "+action+" end return 0"))
	}
	release, renew := load("redis.call('del', KEYS[1])"), load("redis.call('pexpire', KEYS[1], ARGV[2])")
	do := pipeline(form, func(words []any) error { return conn.Send(words[0].(string), words[1:]...) }, conn.Flush, conn.Receive)
	take := func(name string) (value string) {
		value = rand.Text() + labels
		expect(do([]any{"SET", name, value, "NX", "PX", ttl.Milliseconds()}) == "OK", "a lock was refused")
		return value
	}
	script := func(words ...any) func() {
		return func() { expect(do(words) == int64(1), "a lock was lost") }
	}
	return client{
		acquire: func(name string) func() { return script("EVALSHA", release, 1, name, take(name)) },
		hold:    func(name string) func() { return script("EVALSHA", renew, 1, name, take(name), ttl.Milliseconds()) },
	}
}

var (
	locksteadKeys    []string
	locksteadClients atomic.Int64
)

func newLockstead(address string, _ sharing) client {
	var options []lockstead.Option
	if len(locksteadKeys) > 0 {
		number := int(locksteadClients.Add(1))
		options = append(options, lockstead.Key(locksteadKeys[number%len(locksteadKeys)]))
	}
	c := must(lockstead.New(address, options...))
	must(c.GetState(ctx, "greeting")) // Until the client knows its cluster, each caller opens a connection to ask.
	return client{
		acquire: func(name string) func() {
			token, err := c.Acquire(ctx, name, ttl, 0)
			// The client repeats an acquire that takes over a second. That copy may get the lock again after the release,
			// until the client gives it back. The wait counts as a part of this acquire.
			if errors.Is(err, lockstead.ErrHeld) {
				token, err = c.Acquire(ctx, name, ttl, c.Timeout)
			}
			check(err)
			return func() { check(c.Release(ctx, name, token)) }
		},
		hold: func(name string) func() {
			token := must(c.Acquire(ctx, name, ttl, 0))
			return func() { check(c.Renew(ctx, name, token, 0)) }
		},
	}
}

// pipeline makes calls over a stream whose answers come in the order of the requests. Callers that share the stream
// don't wait for each other's answers, and requests that are ready together are flushed together.
func pipeline[Request, Answer any](form sharing, send func(Request) error, flush func() error, receive func() (Answer, error)) func(Request) Answer {
	if form == separate {
		return func(request Request) Answer {
			check(cmp.Or(send(request), flush()))
			return must(receive())
		}
	}
	type call struct {
		request Request
		answer  chan Answer
	}
	ready, sent := make(chan call, pipelinedMax), make(chan call, pipelinedMax)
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
