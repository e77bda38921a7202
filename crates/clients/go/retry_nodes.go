package lockstead

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	avoidedFor     = 5 * time.Second  // how long a node that has failed is not preferred
	idleTimeMax    = 30 * time.Second // how long an unused connection stays open, and an unused hint stays verified
	connectTimeMax = 20 * time.Second // net/http goes on connecting after its request was cancelled
)

// nodes is the list of addresses that a client may ask. All calls share it, so a node that hangs delays only the first.
type nodes struct {
	given        []*node
	names        *hostNames
	tls          *tls.Config
	followsHints bool // whether to ask the leader at an address that was not given

	mu     sync.Mutex
	leader *node // a given node, the hint, or nil
}

// node is one address, with its open connections.
type node struct {
	address   string
	isHint    bool // Only an answer has named it. From this machine it may lead anywhere.
	transport *http.Transport
	// The waiters of a busy client have connections of their own, so that they take none away from renewals.
	crowdTransport *http.Transport

	acquiresAndReleases lane
	renewals            lane // apart, so that no acquire holds up a renewal

	mu     sync.Mutex
	health health
}

// health is the recent history of a node. Its moments are on the clock of now, and 0 means never.
type health struct {
	failedAt   time.Duration // reset when it decides a request
	heardAt    time.Duration // any HTTP response
	verifiedAt time.Duration // a response with our cluster id; reset by a failure
	roundTrip  time.Duration

	batchFailedAt time.Duration // as a single call might not have
	renewals      renewalHealth
}

func newNodes(addresses []string, config *tls.Config) *nodes {
	// Only an own CA vouches for any node, since everybody gets a certificate from the others.
	all := &nodes{names: newHostNames(addresses), tls: config, followsHints: !isHTTPS(addresses[0]) || config != nil}
	for _, address := range addresses {
		all.given = append(all.given, all.newNode(address))
	}
	return all
}

func (all *nodes) newNode(address string) *node {
	n := &node{address: address, transport: all.newTransport(), renewals: lane{isOfRenewals: true}}
	n.crowdTransport = all.newTransport()
	n.crowdTransport.DialContext = dialer{all.names, &net.Dialer{Control: spareLastDescriptors}}.dial
	return n
}

// newTransport returns a pool of HTTP/1.1 connections. Closing one of those withdraws its request.
func (all *nodes) newTransport() *http.Transport {
	return &http.Transport{
		DialContext:            dialer{all.names, new(net.Dialer)}.dial,
		TLSClientConfig:        all.tls,
		TLSHandshakeTimeout:    connectTimeMax,
		IdleConnTimeout:        idleTimeMax,
		MaxIdleConnsPerHost:    2 * renewalsAtOnceMax,
		MaxResponseHeaderBytes: 1 << 20,
	}
}

// learnLeader takes note of the header Lockstead-Leader, which is empty during an election.
func (all *nodes) learnLeader(header string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.leader != nil && all.leader.address == header {
		return
	}
	before := all.leader
	address, _, err := readAddress(header)
	isNamed := func(n *node) bool { return n.address == address }
	switch i := slices.IndexFunc(all.given, isNamed); {
	case i >= 0:
		all.leader = all.given[i]
	case all.leader != nil && all.leader.isHint && (err != nil || isNamed(all.leader)):
		// The hint stays, since it may be the only address that works.
	case err == nil && all.followsHints && isHTTPS(address) == isHTTPS(all.given[0].address):
		all.leader = all.newNode(address)
		all.leader.isHint = true
	default: // Nodes don't know whether a proxy before them speaks TLS: never go on without it.
		all.leader = nil
	}
	if before != nil && before.isHint && before != all.leader { // Client.Close can't find a hint that was replaced.
		before.closeIdle()
	}
}

// closeIdle also closes the connections that become idle before the next request.
func (all *nodes) closeIdle() {
	for _, n := range all.ranked() {
		n.closeIdle()
	}
}

// passOver puts a node last. It counts as the leader again only once a response says so, however late the next call comes.
func (all *nodes) passOver(n *node) {
	n.note(func(h *health) { h.failedAt = now() })
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.leader == n && !n.isHint {
		all.leader = nil
	}
}

// rankedNode is a node with its rank. Lower ones are asked first.
type rankedNode struct {
	node     *node
	class    int
	failedAt time.Duration
}

func compareRanks(a, b rankedNode) int {
	return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.failedAt, b.failedAt))
}

// appendRanks appends each address with its rank, in the given order and with the hint last.
func (all *nodes) appendRanks(ranks []rankedNode) []rankedNode {
	all.mu.Lock()
	leader := all.leader
	all.mu.Unlock()
	for _, n := range all.given {
		ranks = append(ranks, n.rank(leader))
	}
	if leader != nil && leader.isHint {
		ranks = append(ranks, leader.rank(leader))
	}
	return ranks
}

// ranked returns all addresses in the order in which to ask them.
func (all *nodes) ranked() (ranked []*node) {
	for _, r := range slices.SortedStableFunc(slices.Values(all.appendRanks(nil)), compareRanks) {
		ranked = append(ranked, r.node)
	}
	return ranked
}

// best returns the first of ranked. It allocates nothing for a cluster of the usual size.
func (all *nodes) best() *node {
	return slices.MinFunc(all.appendRanks(make([]rankedNode, 0, 8)), compareRanks).node
}

// forBatch returns the address for a batch of renewals. That is the best one that works and takes batches, or else the
// best one that works, or else the one whose failure is the oldest.
func (all *nodes) forBatch() *node {
	ranked := all.ranked()
	working := slices.DeleteFunc(slices.Clone(ranked), func(n *node) bool { return !n.seemsToWork() })
	if i := slices.IndexFunc(working, (*node).takesRenewalBatches); i >= 0 {
		return working[i]
	}
	return append(working, ranked[0])[0]
}

// cleanUpTime is how long a cancelled call may take to free its lock: enough for a few requests.
func (all *nodes) cleanUpTime() time.Duration {
	var roundTrip time.Duration
	for _, n := range all.given {
		roundTrip = max(roundTrip, n.history().roundTrip)
	}
	return min(500*time.Millisecond+4*roundTrip, grace)
}

func (n *node) rank(leader *node) rankedNode {
	failedAt := n.history().failedAt
	switch hasFailed := isWithin(failedAt, avoidedFor); {
	case n.isHint && (hasFailed || !n.isVerified()):
		return rankedNode{n, 4, 0}
	case n.isHint:
		return rankedNode{n, 2, 0}
	case hasFailed:
		return rankedNode{n, 3, failedAt}
	case n == leader:
		return rankedNode{n, 0, 0}
	default:
		return rankedNode{n, 1, failedAt}
	}
}

func (n *node) history() health {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.health
}

func (n *node) note(change func(*health)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.health)
}

func (n *node) isVerified() bool { return isWithin(n.history().verifiedAt, idleTimeMax) }

// seemsToWork is false for a while after a failure, and for a hint that has not named our cluster.
func (n *node) seemsToWork() bool {
	if n.isHint {
		return n.isVerified()
	}
	return !isWithin(n.history().failedAt, avoidedFor)
}

// answerTime is how long a request that doesn't wait usually takes here at most.
func (n *node) answerTime() time.Duration {
	return min(max(time.Second, 3*n.history().roundTrip), grace)
}

// avoid records that a request has failed, or is slow. If the node has been silent since that request began, its idle
// connections are closed: a firewall may have forgotten them all.
func (n *node) avoid(begun time.Duration) {
	n.note(func(h *health) { h.failedAt, h.verifiedAt = now(), 0 })
	if n.history().heardAt < begun {
		n.closeIdle()
	}
}

func (n *node) closeIdle() {
	n.transport.CloseIdleConnections()
	n.crowdTransport.CloseIdleConnections()
}
