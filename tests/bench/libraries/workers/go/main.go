// Go's worker. ../../worker.py has the commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/go-zookeeper/zk"
	"github.com/redis/go-redis/v9"

	"lockstead"
)

type guard interface{ Release() error }

type redisGuard struct{ *redsync.Mutex }

func (g redisGuard) Release() error {
	if wasHeld, err := g.Unlock(); !wasHeld {
		return errors.Join(errors.New("the lock was not released"), err)
	}
	return nil
}

type zooKeeperGuard struct{ *zk.Lock }

func (g zooKeeperGuard) Release() error { return g.Unlock() }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// connect returns a function that takes a lock.
func connect(system string) func(name string) guard {
	switch system {
	case "lockstead":
		client, err := lockstead.New("")
		check(err)
		return func(name string) guard {
			lock, err := client.Lock(context.Background(), name, lockstead.Options{Wait: time.Minute})
			check(err)
			return lock
		}
	case "redis":
		locks := redsync.New(goredis.NewPool(redis.NewClient(&redis.Options{Addr: os.Getenv("ADDRESS")})))
		return func(name string) guard {
			mutex := locks.NewMutex(name, redsync.WithExpiry(30*time.Second), redsync.WithTries(400))
			check(mutex.Lock())
			return redisGuard{mutex}
		}
	default:
		client, _, err := zk.Connect([]string{os.Getenv("ADDRESS")}, 30*time.Second, zk.WithLogInfo(false))
		check(err)
		return func(name string) guard {
			lock := zk.NewLock(client, "/"+name, zk.WorldACL(zk.PermAll))
			check(lock.Lock())
			return zooKeeperGuard{lock}
		}
	}
}

func number(word string) int {
	value, err := strconv.Atoi(word)
	check(err)
	return value
}

func main() {
	lock := connect(os.Args[1])
	var kept []guard
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer := "done"
		switch words := strings.Fields(lines.Text()); words[0] {
		case "cycle":
			for range number(words[2]) {
				check(lock(words[1]).Release())
			}
		case "lock":
			for index := range number(words[2]) {
				kept = append(kept, lock(fmt.Sprintf("%s-%d", words[1], index)))
			}
		case "unlock":
			for _, each := range kept {
				check(each.Release())
			}
			kept = nil
		case "count":
			held := 0
			for _, each := range kept {
				if each.(*lockstead.Lock).Context().Err() == nil {
					held++
				}
			}
			answer = strconv.Itoa(held)
		}
		fmt.Println(answer)
	}
}
