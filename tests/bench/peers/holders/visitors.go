package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lockstead"
)

// visitTimeMax is how long a visitor waits for its lock.
const visitTimeMax = 5 * time.Second

// visits counts the visitors: new clients that connect, take a lock, release it and leave, as cron jobs do.
type visits struct {
	mu     sync.Mutex
	ended  int
	served int
}

// start sends this many visitors each second, however slowly they are served.
func (v *visits) start(perSecond int) {
	began := time.Now()
	for i := 0; ; i++ {
		time.Sleep(time.Until(began.Add(time.Second * time.Duration(i) / time.Duration(perSecond))))
		go v.visit(fmt.Sprintf("%s/visitor/%d", *prefix, i))
	}
}

func (v *visits) visit(name string) {
	client, err := lockstead.New("")
	check(err)
	defer func() { check(client.Close()) }()
	ctx, cancel := context.WithTimeout(context.Background(), visitTimeMax)
	defer cancel()
	lock, err := client.Lock(ctx, name, lockstead.Options{})
	v.note(err)
	if err == nil {
		_ = lock.Release() // If this fails, the lock expires.
	}
}

func (v *visits) note(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.ended++
	if err == nil {
		v.served++
	}
}

func (v *visits) counts() (ended, served int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.ended, v.served
}
