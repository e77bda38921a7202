package lockstead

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
	// briskTries is how many more a brisk call may have. Its pace halves after them, so that a late answer still finds its try.
	briskTries = 6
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

// tries is one call: copies of one request, sent to one node after the other until one of them decides.
//
//  1. A slow try stays open when the next one starts, since a slow node is not a dead one.
//  2. No copy starts while one waits for the lock.
//  3. Only a greeting is sent until the id of the cluster is known, and to a hint until it has named that id.
//
// One goroutine owns it. Each try is sent to ended by its own goroutine or by that of its batch, and every open try must
// be received.
type tries struct {
	client *Client
	request
	budget
	patience   time.Duration      // after how much silence the next try starts, at first
	hasLock    bool               // The caller holds a lock, so it goes on whatever answers.
	isBrisk    bool               // It sends more copies to the only endpoint, where any of them may lead to a dead host.
	mayCombine bool               // Copies without a wait may go in batches. Of a renewal, only the first one does.
	triesFirst bool               // Copies of an acquire don't wait until one has found the lock held.
	isInCrowd  bool               // Many other acquires are open.
	onAnswer   func(answer)       // if not nil, it is called when a copy of an acquire is granted, or finds the lock held
	onTrouble  func(string)       // if not nil, it gets the report after each try that fails or is slow
	onAcquire  func(*acquisition) // if not nil, it may change each copy of an acquire before that is sent
	open       []*try             // oldest first
	*inbox
	visits     []*visit
	newest     *try          // nil before the first one
	quietUntil time.Duration // no try starts before this
	abandoned  map[*node]int // how many waiting requests were abandoned at each; nil before the first
	starvedAt  time.Duration // since when its waiting copies get no file descriptor, or 0
	badKeys    []string
	hasPlace   bool // the leader keeps a place in the queue for the next copy
	unsure     bool // a try that decided nothing may have taken effect all the same

	// mayEndOtherUse repeats a release with the number that other_use names. A chore must not do that, because the use
	// with that number may have begun after its caller returned.
	mayEndOtherUse bool
}

// visit is what a call knows of one node.
type visit struct {
	node      *node
	startedAt time.Duration // of the newest try here
	readyAt   time.Duration // no further try starts here before this
	patience  time.Duration
	slowTries int
	pause     time.Duration
	trouble   *Error // of the last try here that failed or was slow
}

// inbox is what a call waits for. Those of finished calls are used again, since they are a good part of a call's cost.
type inbox struct {
	ended chan *try
	timer *time.Timer
}

func (c *Client) tries(r request, b budget) *tries {
	in, isUsed := c.freeInboxes.Get().(*inbox)
	if !isUsed {
		in = &inbox{make(chan *try, 1), time.NewTimer(Forever)}
	}
	return &tries{client: c, request: r, budget: b, patience: time.Second, inbox: in}
}

// call is run, and closes the tries that are left.
func (t *tries) call(ctx context.Context) (*try, error) {
	defer t.closeAll()
	return t.run(ctx)
}

// run returns the first try that succeeds, or the first refusal. Other tries may still be open.
func (t *tries) run(ctx context.Context) (*try, error) {
	defer t.timer.Stop()
	for ctx.Err() == nil {
		wakeAt, goesOn := t.advance(ctx)
		if !goesOn {
			return nil, &Error{Kind: ErrUnavailable, Message: "no node could decide: " + t.report()}
		}
		t.timer.Reset(wakeAt - now())
		var ended *try
		select {
		case ended = <-t.ended:
		case <-ctx.Done():
		case <-t.timer.C:
			select {
			case ended = <-t.ended: // An answer that has arrived comes before the timer.
			default:
			}
		}
		if ended == nil || !t.settle(ctx, ended) {
			continue
		}
		if ended.err != nil {
			return nil, ended.err
		}
		return ended, nil
	}
	if !t.hasLock { // A guard that ends in the middle of a renewal says nothing about the node.
		t.passOverSilentNodes()
	}
	return nil, fmt.Errorf("lockstead: %w%s", ctx.Err(), ifAny(" (%s)", t.report()))
}

// passOverSilentNodes lets the next call start elsewhere, because callers may always leave before a try counts as slow.
// The silence of a wait says nothing. If its node hangs, the cancel that follows finds that out.
func (t *tries) passOverSilentNodes() {
	for _, open := range t.open {
		if (open.wait == 0 || !open.isConnected.Load()) && open.node.history().heardAt < open.started {
			t.client.nodes.passOver(open.node)
		}
	}
}

// advance starts the tries that are due. It returns when to call it again, or false if the call has failed.
func (t *tries) advance(ctx context.Context) (wakeAt time.Duration, goesOn bool) {
	for {
		wakeAt = Forever
		at := now()
		for _, open := range t.open {
			if open.wait > 0 {
				return Forever, true // It has a time limit of its own.
			} else if !open.isSlow && at < open.slowAt {
				wakeAt = min(wakeAt, open.slowAt)
			} else if !open.isSlow && !open.isClosed {
				open.isSlow = true
				silence := (at - open.started).Round(time.Millisecond)
				t.noteTrouble(open, &Error{Message: fmt.Sprintf("no answer within %v", silence)})
			}
		}
		end := t.lastStart()
		if t.newest != nil && at >= end {
			heardOutAt := t.heardOutAt()
			return heardOutAt, at < heardOutAt
		}
		if at < t.quietUntil {
			return min(wakeAt, t.quietUntil, end), true
		}
		next, startAt := t.next(at)
		if at < startAt {
			return min(wakeAt, startAt, end), true
		}
		t.begin(ctx, next, t.client.cluster.Load() == nil || next.isHint && !next.isVerified())
	}
}

// lastStart is the time after which no new try starts. It is early if the endpoints seem to be wrong.
func (t *tries) lastStart() time.Duration {
	if !slices.ContainsFunc(t.visits, func(v *visit) bool { return v.trouble != nil }) {
		return t.end()
	}
	areStrangers, areMisconfigured := true, true
	for _, n := range t.client.nodes.ranked() {
		trouble := t.visit(n).trouble
		if trouble == nil {
			return t.end()
		} else if !n.isHint {
			areStrangers, areMisconfigured = areStrangers && trouble.stranger, areMisconfigured && trouble.misconfigured
		}
	}
	switch {
	case t.hasLock:
	case areMisconfigured:
		return t.start
	case areStrangers && t.client.cluster.Load() == nil:
		return t.start + t.timeout
	}
	return t.end()
}

// heardOutAt is when all open tries have had the time that an answer usually takes.
func (t *tries) heardOutAt() (at time.Duration) {
	for _, open := range t.open {
		if !open.isClosed && !open.isVerifyingHint() {
			at = max(at, open.started+open.node.answerTime())
		}
	}
	return at
}

// next returns the node to ask next, and when. Of those that are ready, it is the one that was asked the longest ago.
func (t *tries) next(earliest time.Duration) (next *node, startAt time.Duration) {
	if len(t.visits) == 0 && len(t.open) == 0 { // All are ready, and none was asked.
		return t.client.nodes.best(), earliest
	}
	ranked := t.client.nodes.ranked()
	slices.SortStableFunc(ranked, func(a, b *node) int { return cmp.Compare(t.visit(a).startedAt, t.visit(b).startedAt) })
	startAt = Forever
	for _, n := range ranked {
		at := max(earliest, t.visit(n).readyAt)
		if old := t.inTheWay(n); old != nil {
			at = max(at, old.started+grace)
		}
		if at < startAt {
			next, startAt = n, at
		}
	}
	return next, startAt
}

// inTheWay returns the try that has to be closed before another one starts at this node, or nil if there is room.
func (t *tries) inTheWay(n *node) *try {
	if len(t.open) <= extraTriesMax {
		return nil
	}
	oldest, extra := map[*node]*try{}, 0
	for _, open := range t.open {
		if open.isClosed {
			continue
		} else if oldest[open.node] == nil {
			oldest[open.node] = open
		} else {
			extra++
		}
	}
	if extra < extraTriesMax || t.isBrisk && extra < extraTriesMax+briskTries {
		return nil
	}
	return oldest[n]
}

// begin starts a try.
func (t *tries) begin(ctx context.Context, n *node, greets bool) *try {
	if old := t.inTheWay(n); old != nil && now() >= old.started+grace {
		old.close()
	}
	v := t.visit(n)
	x := &try{exchange: exchange{request: t.request, node: n, key: t.client.keys.get()}, started: now(), caller: ctx, ended: t.ended}
	if greets {
		x.request = greeting
	} else if asked, ok := t.body.(*acquisition); ok {
		body, waited := *asked, x.started-t.start
		t.planWait(x, &body, max(t.wait-waited, 0))
		body.since = t.start
		x.isInCrowd = t.isInCrowd && x.wait > 0 && !x.isBorrowing
		if t.onAcquire != nil {
			t.onAcquire(&body)
		}
		x.body = &body
	}
	x.slowAt = x.started + v.patience
	v.startedAt, v.readyAt = x.started, x.slowAt
	if !x.isVerifyingHint() { // No call waits for a hint.
		t.newest, t.quietUntil = x, x.slowAt
	}
	t.open = append(t.open, x)
	switch {
	case x.wait > 0:
		patience := min(n.answerTime()<<min(t.abandoned[n], 3), grace)
		if x.started+x.wait+patience >= t.end() { // No other try could follow.
			patience = grace
		}
		go func() {
			t.client.sendWaiting(x, patience)
			x.end()
		}()
	case t.mayCombine && !greets:
		t.client.startCombined(x)
	default:
		go t.client.sendAlone(x)
	}
	t.mayCombine = t.mayCombine && (greets || t.path != renewPath)
	return x
}

func (c *Client) sendAlone(x *try) {
	c.send(x.context(), &x.exchange)
	x.end()
}

// settle takes in a try that has ended, and says whether it decides the call.
func (t *tries) settle(ctx context.Context, x *try) bool {
	t.remove(x)
	t.noteConnection(x)
	if x == t.newest {
		t.quietUntil = 0
	}
	if t.onAnswer != nil && !x.isGreeting() && (x.err == nil || x.err.Kind == ErrHeld) {
		t.onAnswer(x.answer)
	}
	mayGoOn := ctx.Err() == nil && !t.isWaiting()
	switch isDecided := t.decides(x); {
	case x.isClosed && (x.isGreeting() || !isDecided):
	case x.isStale && !x.isRepeated && mayGoOn:
		t.begin(ctx, x.node, x.isGreeting() || x.node.isHint).isRepeated = true
	case !isDecided:
		t.noteTrouble(x, x.err)
		v := t.visit(x.node)
		if !slices.ContainsFunc(t.open, func(open *try) bool { return open.node == x.node && !open.isSlow }) {
			v.readyAt, v.pause = now()+v.pause-rand.N(v.pause/2), min(2*v.pause, max(t.patience, pauseMin))
		}
		if pause := x.err.retryAfter; pause > 0 && x.path == acquirePath { // A holder can't afford the pause.
			v.readyAt = max(v.readyAt, now()+pause+rand.N(pause)/2)
		}
		if x.isAbandoned {
			if t.abandoned == nil {
				t.abandoned = map[*node]int{}
			}
			t.abandoned[x.node]++
		}
	case x.err == nil && x.isGreeting():
		for _, open := range t.open {
			if open.isGreeting() && t.client.cluster.Load() != nil {
				open.close()
			}
		}
		if mayGoOn {
			t.begin(ctx, x.node, false)
		}
	case x.err == nil:
		return true
	case x.err.Code == "held" && x.hasMoreWait && x.wait == 0:
		if t.triesFirst && mayGoOn { // Otherwise another copy has begun the wait already.
			t.triesFirst, t.visits = false, nil
			t.begin(ctx, x.node, false)
		}
	case x.err.Code == "held" && x.hasMoreWait:
		t.visits = nil
		t.quietUntil = x.started + time.Second
	case x.err.Code == "unauthenticated" || x.err.Code == "forbidden":
		t.badKeys = append(t.badKeys, x.key)
		if !t.client.keys.replace(t.badKeys) {
			return true
		} else if mayGoOn {
			t.begin(ctx, x.node, x.isGreeting())
		}
	case x.err.field == "zone_rule" && hasZoneRule(x.body):
		// The node can't parse the rule. The request keeps its id, since another copy may have got the lock.
		t.body = withoutZoneRule(t.body)
		if mayGoOn {
			t.begin(ctx, x.node, false)
		}
	case t.mayEndOtherUse && x.err.useNumber != nil:
		body := t.body.(byToken)
		body.useNumber = *x.err.useNumber
		t.body = body
		t.visit(x.node).trouble = x.err
		if mayGoOn && now() < t.end() {
			t.begin(ctx, x.node, false)
		}
	default:
		return true
	}
	return false
}

// decides says whether the outcome of a try stands. A node that finds the caller's clock ahead may have a wrong clock
// itself, so that refusal stands only once all endpoints have given it.
func (t *tries) decides(x *try) bool {
	if x.err == nil {
		return true
	}
	if x.err.Code != "clock_ahead" {
		return x.err.Kind != ErrUnavailable
	}
	return !slices.ContainsFunc(t.client.nodes.ranked(), func(n *node) bool {
		trouble := t.visit(n).trouble
		return n != x.node && !n.isHint && (trouble == nil || trouble.Code != "clock_ahead")
	})
}

// noteTrouble records that a try has failed, or is slow.
func (t *tries) noteTrouble(x *try, trouble *Error) {
	if !trouble.isLocal {
		x.node.avoid(x.started)
	}
	v := t.visit(x.node)
	if v.trouble = trouble; trouble.Kind == nil { // It is only slow.
		if v.slowTries++; !t.isBrisk || x.node.isHint || v.slowTries == briskTries+1 {
			v.patience = min(2*v.patience, grace)
		}
	}
	path, _, _ := strings.Cut(x.path, "?")
	attributes := []any{"node", x.node.address, "path", path, "trouble", trouble.Message}
	if t.hasLock {
		t.client.logLater(slog.LevelDebug, "a try has decided nothing", attributes...)
	} else {
		t.client.logger.Debug("a try has decided nothing", attributes...)
	}
	if t.onTrouble != nil {
		t.onTrouble(t.report())
	}
}

// report says what last went wrong at each node.
func (t *tries) report() string {
	var troubles []string
	for _, v := range t.visits {
		if n := v.node; v.trouble != nil {
			troubles = append(troubles, n.address+": "+v.trouble.Message)
		} else if slices.ContainsFunc(t.open, func(open *try) bool { return open.node == n }) {
			troubles = append(troubles, n.address+": no answer yet")
		}
	}
	slices.Sort(troubles)
	return strings.Join(troubles, "; ")
}

func (t *tries) visit(n *node) *visit {
	for _, v := range t.visits {
		if v.node == n {
			return v
		}
	}
	v := &visit{node: n, patience: t.patience, pause: pauseMin}
	t.visits = append(t.visits, v)
	return v
}

func (t *tries) isWaiting() bool {
	return slices.ContainsFunc(t.open, func(open *try) bool { return open.wait > 0 })
}

// mayHaveTakenEffect says whether a copy whose answer is unknown may have reached the cluster.
func (t *tries) mayHaveTakenEffect() bool {
	return t.unsure || slices.ContainsFunc(t.open, func(open *try) bool { return !open.isGreeting() && open.isConnected.Load() })
}

// remove forgets a try that was received from ended.
func (t *tries) remove(x *try) {
	x.leaveLane()
	t.open = slices.DeleteFunc(t.open, func(open *try) bool { return open == x })
	t.unsure = t.unsure || !x.isGreeting() && x.err != nil && x.err.unsure
	if !x.isGreeting() && (x.err == nil || x.err.Kind == ErrHeld) {
		t.hasPlace = x.hasMoreWait && x.err != nil && x.err.Code == "held"
	}
}

// closeAll ends a call. It closes the open tries, and drops what comes of them.
func (t *tries) closeAll() {
	ended := t.ended
	for _, open := range t.open {
		open.close()
		go func() { (<-ended).leaveLane() }()
	}
	if len(t.open) == 0 {
		t.client.freeInboxes.Put(t.inbox)
	}
	t.inbox = nil
}
