package lockstead

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	// refreshEvery is how often a client that sends requests looks up all its endpoints.
	refreshEvery = 30 * time.Second
	// otherNamesMax is how many names are remembered beside those. They come from responses that name a leader.
	otherNamesMax = 64
)

// hostNames keeps the last IP addresses of each name, so that a DNS outage costs no lock.
//
// Each new connection still asks for its name, so a node that has moved is found at once. All endpoints are looked up ahead
// of time: after a failover, a client needs a node to which it has never connected.
type hostNames struct {
	given []string // of the endpoints

	mu          sync.Mutex
	refreshedAt time.Duration
	newest      map[string]*lookUp
}

// lookUp is one question to the resolver. A name has one at a time, because each may block a thread for long.
type lookUp struct {
	began time.Duration
	last  []string // the addresses that were known then
	ended chan struct{}

	// These may be read once it has ended. After an error, found is last.
	found []string
	err   error
}

func newHostNames(addresses []string) *hostNames {
	names := &hostNames{newest: map[string]*lookUp{}}
	for _, address := range addresses {
		if parsed, err := url.Parse(address); err == nil && !isIP(parsed.Hostname()) {
			names.given = append(names.given, parsed.Hostname())
		}
	}
	return names
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// refresh looks up all endpoints in the background, unless that was done lately.
func (names *hostNames) refresh() {
	if len(names.given) == 0 {
		return
	}
	names.mu.Lock()
	defer names.mu.Unlock()
	if !isWithin(names.refreshedAt, refreshEvery) {
		names.refreshedAt = now()
		for _, host := range names.given {
			names.lookUp(host)
		}
	}
}

// addressesOf returns the last addresses if the look-up fails or is slow.
func (names *hostNames) addressesOf(ctx context.Context, host string) ([]string, error) {
	if isIP(host) {
		return []string{host}, nil
	}
	names.mu.Lock()
	asked := names.lookUp(host)
	names.mu.Unlock()
	var slow <-chan time.Time
	if asked.last != nil {
		slow = time.After(asked.began + headStart - now())
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-slow:
		return asked.last, nil
	case <-asked.ended:
	}
	if asked.found == nil {
		return nil, asked.err
	}
	return asked.found, nil
}

// lookUp returns the look-up of this name that runs, and starts one if there is none. It needs the mutex.
func (names *hostNames) lookUp(host string) *lookUp {
	before := names.newest[host]
	if before != nil && !isClosed(before.ended) {
		return before
	}
	next := &lookUp{began: now(), ended: make(chan struct{})}
	if before != nil {
		next.last = before.found
	} else if len(names.newest) >= len(names.given)+otherNamesMax {
		maps.DeleteFunc(names.newest, func(other string, _ *lookUp) bool { return !slices.Contains(names.given, other) })
	}
	names.newest[host] = next
	go func() {
		defer close(next.ended)
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeMax)
		defer cancel()
		if next.found, next.err = net.DefaultResolver.LookupHost(ctx, host); next.err != nil {
			next.found = next.last
		}
	}()
	return next
}
