package lockstead

// The retry loop of one request, with its hedging. Acquires, renewals, releases and cancels all use it.

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	// grace is how much longer than its wait a request may take. A node answers within 5 s.
	grace = 6 * time.Second
	// extraTriesMax is how many tries of a call may be open in addition to one for each node.
	extraTriesMax = 2
	// eagerTries is how many more may be open in a call that hedges eagerly. Its hedge delay doubles after them, so that a
	// late answer still finds its try open.
	eagerTries = 6
	pauseMin   = 50 * time.Millisecond
)

// budget is the time that a caller has.
type budget struct {
	start   time.Duration // on the clock of now
	wait    time.Duration // how long it may wait for a lock
	timeout time.Duration // how long it goes on trying after that
}

func (c *Client) budget(wait time.Duration) budget {
	const longest = Forever / 4 // so that sums don't overflow
	return budget{start: now(), wait: min(max(wait, 0), longest), timeout: min(max(c.Timeout, 0), longest)}
}

func (b budget) end() time.Duration { return b.start + b.wait + b.timeout }

// retryLoop is one call: copies of one request, sent to one node after the other until one of them decides.
//
//  1. A slow try stays open when the next one starts, since a slow node is not a dead one.
//  2. No copy starts while one waits for the lock.
//  3. Only a greeting is sent until the id of the cluster is known, and to a hint until it has named that id.
//
// One goroutine owns it. Each try is sent to ended by its own goroutine or by that of its batch, and every open try must
// be received.
type retryLoop struct {
	client *Client
	request
	budget
	hedgeDelay    time.Duration      // after how much silence the next try starts, at first
	hasLock       bool               // The caller holds a lock, so it goes on whatever answers.
	hedgesEagerly bool               // It sends more copies to the only endpoint, where any of them may lead to a dead host.
	mayCombine    bool               // Copies without a wait may go in batches. Of a renewal, only the first one does.
	triesFirst    bool               // Copies of an acquire don't wait until one has found the lock held.
	isInCrowd     bool               // Many other acquires are open.
	onAnswer      func(answer)       // if not nil, it is called when a copy of an acquire is granted, or finds the lock held
	onTrouble     func(string)       // if not nil, it gets the report after each try that fails or is slow
	onAcquire     func(*acquisition) // if not nil, it may change each copy of an acquire before that is sent
	open          []*try             // oldest first
	*inbox
	nodeStates []*nodeState
	newest     *try          // nil before the first one
	quietUntil time.Duration // no try starts before this
	abandoned  map[*node]int // how many waiting requests were abandoned at each; nil before the first
	starvedAt  time.Duration // since when its waiting copies get no file descriptor, or 0
	badKeys    []string
	hasPlace   bool // the leader keeps a place in the queue for the next copy
	unsure     bool // a try that decided nothing may have taken effect all the same

	// mayEndOtherUse repeats a release with the number that other_use names. The cleanup queue must not do that, because
	// the use with that number may have begun after its caller returned.
	mayEndOtherUse bool
}

// nodeState is what a call knows of one node.
type nodeState struct {
	node       *node
	startedAt  time.Duration // of the newest try here
	readyAt    time.Duration // no further try starts here before this
	hedgeDelay time.Duration
	slowTries  int
	pause      time.Duration
	trouble    *Error // of the last try here that failed or was slow
}

// inbox is what a call waits for. Those of finished calls are used again, since they are a good part of a call's cost.
type inbox struct {
	ended chan *try
	timer *time.Timer
}

func (c *Client) newRetryLoop(r request, b budget) *retryLoop {
	in, isUsed := c.freeInboxes.Get().(*inbox)
	if !isUsed {
		in = &inbox{make(chan *try, 1), time.NewTimer(Forever)}
	}
	return &retryLoop{client: c, request: r, budget: b, hedgeDelay: time.Second, inbox: in}
}

// call is run, and closes the tries that are left.
func (l *retryLoop) call(ctx context.Context) (*try, error) {
	defer l.closeAll()
	return l.run(ctx)
}

// run returns the first try that succeeds, or the first refusal. Other tries may still be open.
func (l *retryLoop) run(ctx context.Context) (*try, error) {
	defer l.timer.Stop()
	for ctx.Err() == nil {
		wakeAt, goesOn := l.advance(ctx)
		if !goesOn {
			return nil, &Error{Kind: ErrUnavailable, Message: "no node could decide: " + l.report()}
		}
		l.timer.Reset(wakeAt - now())
		var ended *try
		select {
		case ended = <-l.ended:
		case <-ctx.Done():
		case <-l.timer.C:
			select {
			case ended = <-l.ended: // An answer that has arrived comes before the timer.
			default:
			}
		}
		if ended == nil || !l.settle(ctx, ended) {
			continue
		}
		if ended.err != nil {
			return nil, ended.err
		}
		return ended, nil
	}
	if !l.hasLock { // A guard that ends in the middle of a renewal says nothing about the node.
		l.passOverSilentNodes()
	}
	return nil, fmt.Errorf("lockstead: %w%s", ctx.Err(), ifAny(" (%s)", l.report()))
}

// passOverSilentNodes lets the next call start elsewhere, because callers may always leave before a try counts as slow.
// The silence of a wait says nothing. If its node hangs, the cancel that follows finds that out.
func (l *retryLoop) passOverSilentNodes() {
	for _, open := range l.open {
		if (open.wait == 0 || !open.isConnected.Load()) && open.node.history().heardAt < open.started {
			l.client.nodes.passOver(open.node)
		}
	}
}

// advance starts the tries that are due. It returns when to call it again, or false if the call has failed.
func (l *retryLoop) advance(ctx context.Context) (wakeAt time.Duration, goesOn bool) {
	for {
		wakeAt = Forever
		at := now()
		for _, open := range l.open {
			if open.wait > 0 {
				return Forever, true // It has a time limit of its own.
			} else if !open.isSlow && at < open.slowAt {
				wakeAt = min(wakeAt, open.slowAt)
			} else if !open.isSlow && !open.isClosed {
				open.isSlow = true
				silence := (at - open.started).Round(time.Millisecond)
				l.noteTrouble(open, &Error{Message: fmt.Sprintf("no answer within %v", silence)})
			}
		}
		end := l.lastStart()
		if l.newest != nil && at >= end {
			heardOutAt := l.heardOutAt()
			return heardOutAt, at < heardOutAt
		}
		if at < l.quietUntil {
			return min(wakeAt, l.quietUntil, end), true
		}
		next, startAt := l.next(at)
		if at < startAt {
			return min(wakeAt, startAt, end), true
		}
		l.begin(ctx, next, l.client.cluster.Load() == nil || next.isHint && !next.isVerified())
	}
}

// lastStart is the time after which no new try starts. It is early if the endpoints seem to be wrong.
func (l *retryLoop) lastStart() time.Duration {
	if !slices.ContainsFunc(l.nodeStates, func(s *nodeState) bool { return s.trouble != nil }) {
		return l.end()
	}
	areStrangers, areMisconfigured := true, true
	for _, n := range l.client.nodes.ranked() {
		trouble := l.stateOf(n).trouble
		if trouble == nil {
			return l.end()
		} else if !n.isHint {
			areStrangers, areMisconfigured = areStrangers && trouble.stranger, areMisconfigured && trouble.misconfigured
		}
	}
	switch {
	case l.hasLock:
	case areMisconfigured:
		return l.start
	case areStrangers && l.client.cluster.Load() == nil:
		return l.start + l.timeout
	}
	return l.end()
}

// heardOutAt is when all open tries have had the time that an answer usually takes.
func (l *retryLoop) heardOutAt() (at time.Duration) {
	for _, open := range l.open {
		if !open.isClosed && !open.isVerifyingHint() {
			at = max(at, open.started+open.node.answerTime())
		}
	}
	return at
}

// next returns the node to ask next, and when. Of those that are ready, it is the one that was asked the longest ago.
func (l *retryLoop) next(earliest time.Duration) (next *node, startAt time.Duration) {
	if len(l.nodeStates) == 0 && len(l.open) == 0 { // All are ready, and none was asked.
		return l.client.nodes.best(), earliest
	}
	ranked := l.client.nodes.ranked()
	slices.SortStableFunc(ranked, func(a, b *node) int { return cmp.Compare(l.stateOf(a).startedAt, l.stateOf(b).startedAt) })
	startAt = Forever
	for _, n := range ranked {
		at := max(earliest, l.stateOf(n).readyAt)
		if old := l.inTheWay(n); old != nil {
			at = max(at, old.started+grace)
		}
		if at < startAt {
			next, startAt = n, at
		}
	}
	return next, startAt
}

// inTheWay returns the try that has to be closed before another one starts at this node, or nil if there is room.
func (l *retryLoop) inTheWay(n *node) *try {
	if len(l.open) <= extraTriesMax {
		return nil
	}
	oldest, extra := map[*node]*try{}, 0
	for _, open := range l.open {
		if open.isClosed {
			continue
		} else if oldest[open.node] == nil {
			oldest[open.node] = open
		} else {
			extra++
		}
	}
	if extra < extraTriesMax || l.hedgesEagerly && extra < extraTriesMax+eagerTries {
		return nil
	}
	return oldest[n]
}

// begin starts a try.
func (l *retryLoop) begin(ctx context.Context, n *node, greets bool) *try {
	if old := l.inTheWay(n); old != nil && now() >= old.started+grace {
		old.close()
	}
	s := l.stateOf(n)
	x := &try{exchange: exchange{request: l.request, node: n, key: l.client.credentials.get()},
		started: now(), caller: ctx, ended: l.ended}
	if greets {
		x.request = greeting
	} else if asked, ok := l.body.(*acquisition); ok {
		body, waited := *asked, x.started-l.start
		l.planWait(x, &body, max(l.wait-waited, 0))
		body.since = l.start
		x.isInCrowd = l.isInCrowd && x.wait > 0 && !x.isBorrowing
		if l.onAcquire != nil {
			l.onAcquire(&body)
		}
		x.body = &body
	}
	x.slowAt = x.started + s.hedgeDelay
	s.startedAt, s.readyAt = x.started, x.slowAt
	if !x.isVerifyingHint() { // No call waits for a hint.
		l.newest, l.quietUntil = x, x.slowAt
	}
	l.open = append(l.open, x)
	switch {
	case x.wait > 0:
		timeout := min(n.answerTime()<<min(l.abandoned[n], 3), grace)
		if x.started+x.wait+timeout >= l.end() { // No other try could follow.
			timeout = grace
		}
		go func() {
			l.client.sendWaiting(x, timeout)
			x.end()
		}()
	case l.mayCombine && !greets:
		l.client.startCombined(x)
	default:
		go l.client.sendAlone(x)
	}
	l.mayCombine = l.mayCombine && (greets || l.path != renewPath)
	return x
}

func (c *Client) sendAlone(x *try) {
	c.send(x.context(), &x.exchange)
	x.end()
}

// settle takes in a try that has ended, and says whether it decides the call.
func (l *retryLoop) settle(ctx context.Context, x *try) bool {
	l.remove(x)
	l.noteConnection(x)
	if x == l.newest {
		l.quietUntil = 0
	}
	if l.onAnswer != nil && !x.isGreeting() && (x.err == nil || x.err.Kind == ErrHeld) {
		l.onAnswer(x.answer)
	}
	mayGoOn := ctx.Err() == nil && !l.isWaiting()
	switch isDecided := l.decides(x); {
	case x.isClosed && (x.isGreeting() || !isDecided):
	case x.isStale && !x.isRepeated && mayGoOn:
		l.begin(ctx, x.node, x.isGreeting() || x.node.isHint).isRepeated = true
	case !isDecided:
		l.noteTrouble(x, x.err)
		s := l.stateOf(x.node)
		if !slices.ContainsFunc(l.open, func(open *try) bool { return open.node == x.node && !open.isSlow }) {
			s.readyAt, s.pause = now()+s.pause-rand.N(s.pause/2), min(2*s.pause, max(l.hedgeDelay, pauseMin))
		}
		if pause := x.err.retryAfter; pause > 0 && x.path == acquirePath { // A holder can't afford the pause.
			s.readyAt = max(s.readyAt, now()+pause+rand.N(pause)/2)
		}
		if x.isAbandoned {
			if l.abandoned == nil {
				l.abandoned = map[*node]int{}
			}
			l.abandoned[x.node]++
		}
	case x.err == nil && x.isGreeting():
		for _, open := range l.open {
			if open.isGreeting() && l.client.cluster.Load() != nil {
				open.close()
			}
		}
		if mayGoOn {
			l.begin(ctx, x.node, false)
		}
	case x.err == nil:
		return true
	case x.err.Code == "held" && x.hasMoreWait && x.wait == 0:
		if l.triesFirst && mayGoOn { // Otherwise another copy has begun the wait already.
			l.triesFirst, l.nodeStates = false, nil
			l.begin(ctx, x.node, false)
		}
	case x.err.Code == "held" && x.hasMoreWait:
		l.nodeStates = nil
		l.quietUntil = x.started + time.Second
	case x.err.Code == "unauthenticated" || x.err.Code == "forbidden":
		l.badKeys = append(l.badKeys, x.key)
		if !l.client.credentials.replace(l.badKeys) {
			return true
		} else if mayGoOn {
			l.begin(ctx, x.node, x.isGreeting())
		}
	case l.mayEndOtherUse && x.err.useNumber != nil:
		body := l.body.(byToken)
		body.useNumber = *x.err.useNumber
		l.body = body
		l.stateOf(x.node).trouble = x.err
		if mayGoOn && now() < l.end() {
			l.begin(ctx, x.node, false)
		}
	default:
		return true
	}
	return false
}

// decides says whether the outcome of a try stands. A node that finds the caller's clock ahead may have a wrong clock
// itself, so that refusal stands only once all endpoints have given it.
func (l *retryLoop) decides(x *try) bool {
	if x.err == nil {
		return true
	}
	if x.err.Code != "clock_ahead" {
		return x.err.Kind != ErrUnavailable
	}
	return !slices.ContainsFunc(l.client.nodes.ranked(), func(n *node) bool {
		trouble := l.stateOf(n).trouble
		return n != x.node && !n.isHint && (trouble == nil || trouble.Code != "clock_ahead")
	})
}

// noteTrouble records that a try has failed, or is slow.
func (l *retryLoop) noteTrouble(x *try, trouble *Error) {
	if !trouble.isLocal {
		x.node.avoid(x.started)
	}
	s := l.stateOf(x.node)
	if s.trouble = trouble; trouble.Kind == nil { // It is only slow.
		if s.slowTries++; !l.hedgesEagerly || x.node.isHint || s.slowTries == eagerTries+1 {
			s.hedgeDelay = min(2*s.hedgeDelay, grace)
		}
	}
	path, _, _ := strings.Cut(x.path, "?")
	attributes := []any{"node", x.node.address, "path", path, "trouble", trouble.Message}
	if l.hasLock {
		l.client.logLater(slog.LevelDebug, "a try has decided nothing", attributes...)
	} else {
		l.client.logger.Debug("a try has decided nothing", attributes...)
	}
	if l.onTrouble != nil {
		l.onTrouble(l.report())
	}
}

// report says what last went wrong at each node.
func (l *retryLoop) report() string {
	var troubles []string
	for _, s := range l.nodeStates {
		if n := s.node; s.trouble != nil {
			troubles = append(troubles, n.address+": "+s.trouble.Message)
		} else if slices.ContainsFunc(l.open, func(open *try) bool { return open.node == n }) {
			troubles = append(troubles, n.address+": no answer yet")
		}
	}
	slices.Sort(troubles)
	return strings.Join(troubles, "; ")
}

func (l *retryLoop) stateOf(n *node) *nodeState {
	for _, s := range l.nodeStates {
		if s.node == n {
			return s
		}
	}
	s := &nodeState{node: n, hedgeDelay: l.hedgeDelay, pause: pauseMin}
	l.nodeStates = append(l.nodeStates, s)
	return s
}

func (l *retryLoop) isWaiting() bool {
	return slices.ContainsFunc(l.open, func(open *try) bool { return open.wait > 0 })
}

// mayHaveTakenEffect says whether a copy whose answer is unknown may have reached the cluster.
func (l *retryLoop) mayHaveTakenEffect() bool {
	return l.unsure || slices.ContainsFunc(l.open, func(open *try) bool { return !open.isGreeting() && open.isConnected.Load() })
}

// remove forgets a try that was received from ended.
func (l *retryLoop) remove(x *try) {
	x.leaveLane()
	l.open = slices.DeleteFunc(l.open, func(open *try) bool { return open == x })
	l.unsure = l.unsure || !x.isGreeting() && x.err != nil && x.err.unsure
	if !x.isGreeting() && (x.err == nil || x.err.Kind == ErrHeld) {
		l.hasPlace = x.hasMoreWait && x.err != nil && x.err.Code == "held"
	}
}

// closeAll ends a call. It closes the open tries, and drops what comes of them.
func (l *retryLoop) closeAll() {
	ended := l.ended
	for _, open := range l.open {
		open.close()
		go func() { (<-ended).leaveLane() }()
	}
	if len(l.open) == 0 {
		l.client.freeInboxes.Put(l.inbox)
	}
	l.inbox = nil
}
