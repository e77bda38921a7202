package main

import (
	"context"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"lockstead"
)

// locker takes locks through one client. The peers' mutexes always wait.
type locker func(ctx context.Context, name string, wait time.Duration) (held, error)

type held struct {
	release func() error
	isHeld  func() bool
}

var systems = map[string]func(addresses string) locker{"etcd": newEtcd, "zookeeper": newZooKeeper, "lockstead": newLockstead}

func newEtcd(addresses string) locker {
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(addresses, ","), Logger: zap.NewNop()}))
	session := must(concurrency.NewSession(client, concurrency.WithTTL(int(ttl.Seconds()))))
	return func(ctx context.Context, name string, _ time.Duration) (held, error) {
		mutex := concurrency.NewMutex(session, name)
		release := func() error { return mutex.Unlock(context.Background()) }
		return held{release, func() bool { return session.Ctx().Err() == nil }}, mutex.Lock(ctx)
	}
}

func newZooKeeper(addresses string) locker {
	conn, _, err := zk.Connect(strings.Split(addresses, ","), *ttl, zk.WithLogInfo(false))
	check(err)
	return func(_ context.Context, name string, _ time.Duration) (held, error) {
		mutex := zk.NewLock(conn, "/"+name, zk.WorldACL(zk.PermAll))
		return held{mutex.Unlock, func() bool { return conn.State() == zk.StateHasSession }}, mutex.Lock()
	}
}

func newLockstead(addresses string) locker {
	client := must(lockstead.New(addresses))
	return func(ctx context.Context, name string, wait time.Duration) (held, error) {
		lock, err := client.Lock(ctx, name, lockstead.Options{TTL: *ttl, Wait: wait})
		return held{lock.Release, lock.Held}, err
	}
}
