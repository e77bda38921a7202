package lockstead_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lockstead"
)

// call is a request to a mock.
type call struct {
	Op          string // the last part of the path
	Name, Token string
	Names       []string
	Owner       string
	TTL         int64  `json:"ttl_ms"`
	Wait        int64  `json:"wait_ms"`
	RequestID   string `json:"request_id"`
	ExceptFence int    `json:"except_fence"`
	NewUse      bool   `json:"new_use"`
	UseNumber   int    `json:"use_number"`
	Done        bool
	Result      string
	Operations  []map[string]call // of a batch

	header http.Header
	ctx    context.Context
}

// cluster is a lock table without expiry. Nobody waits for a lock, and of several names only the first counts.
type cluster struct {
	mu        sync.Mutex
	fence     int
	grants    map[string]*grant
	cancelled map[string]bool // request ids
	calls     []call
}

type grant struct {
	fence     int
	serial    int64 // of its token
	requestID string
	owner     string
	ttl       int64
	done      bool
	useNumber int
}

func (g *grant) token() string { return fmt.Sprintf("%032x", g.serial) }

// lastSerial is shared by all mocks, because the client takes equal tokens in one process for the same lock.
var lastSerial atomic.Int64

const ttlMaxMS = 86_400_000

func (c *cluster) decide(r call) (status int, body string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, r)
	if len(r.Names) > 0 {
		r.Name = r.Names[0]
	}
	g := c.grants[r.Name]
	switch {
	case r.Op == "livez":
		return 200, `{"status":"live"}`
	case r.Op == "cancel":
		c.cancelled[r.RequestID] = true
		if g != nil && g.requestID == r.RequestID && g.owner == "" && g.fence != r.ExceptFence {
			delete(c.grants, r.Name)
		}
		return 200, `{}`
	case r.Op == "acquire" && c.cancelled[r.RequestID]:
		return 409, `{"error":{"code":"cancelled","message":"no"}}`
	case r.Op == "batch":
		return 404, `{"error":{"code":"not_found","message":"no"}}`
	case r.TTL > ttlMaxMS:
		return 400, `{"error":{"code":"invalid_ttl","message":"no","min":100,"max":86400000}}`
	case r.Op == "acquire" && g == nil:
		c.fence++
		g = &grant{fence: c.fence, serial: lastSerial.Add(1), requestID: r.RequestID, owner: r.Owner, ttl: 30_000}
		c.grants[r.Name] = g
	case r.Op == "acquire" && g.requestID != r.RequestID && (r.Owner == "" || r.Owner != g.owner):
		return 409, `{"error":{"code":"held","message":"held","holders":[{"fence":1,"mode":"new","cooldown":{"why":"new"}}]}}`
	case r.Op != "acquire" && (g == nil || g.token() != r.Token):
		return 409, `{"error":{"code":"not_holder","message":"not held"}}`
	case r.Op == "acquire" && r.NewUse:
		g.useNumber++
	case r.Op == "acquire":
		g.useNumber = 0
	case r.Op == "release" && r.UseNumber != g.useNumber:
		return 409, otherUse(g.useNumber)
	case r.Op == "release":
		delete(c.grants, r.Name)
		return 200, `{"name":"a"}`
	}
	if g.done = g.done || r.Done; r.TTL > 0 {
		g.ttl = r.TTL
	}
	return 200, fmt.Sprintf(`{"token":%q,"fence":%d,"ttl_ms":%d,"expires_in_ms":%[3]d,"waited_ms":0}`, g.token(), g.fence, g.ttl)
}

func otherUse(number int) string {
	return fmt.Sprintf(`{"error":{"code":"other_use","message":"acquired again","use_number":%d}}`, number)
}

// grant returns a copy of the grant of a lock. Its fence is 0 if the lock is free.
func (c *cluster) grant(name string) grant {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.grants[name]; g != nil {
		return *g
	}
	return grant{}
}

func (c *cluster) count(op string) (count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.calls {
		if r.Op == op {
			count++
		}
	}
	return count
}

// answer responds as a node does, but refuses batches, as a proxy may.
func (c *cluster) answer(w http.ResponseWriter, r call) {
	status, body := c.decide(r)
	w.Header().Set("Lockstead-Cluster", "ours")
	w.WriteHeader(status)
	io.WriteString(w, body)
}

func newCluster() *cluster {
	return &cluster{grants: map[string]*grant{}, cancelled: map[string]bool{}}
}

// mock is an address on this machine whose responses come from the test.
type mock struct {
	*httptest.Server
	connections atomic.Int64
}

func newMock(t *testing.T, respond func(http.ResponseWriter, call)) *mock {
	m := new(mock)
	m.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked := call{Op: path.Base(r.URL.Path), header: r.Header}
		text, _ := io.ReadAll(r.Body)
		_ = json.Unmarshal(text, &asked) // A GET has no body.
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(t.Context(), cancel)()
		asked.ctx = ctx
		respond(w, asked)
	}))
	m.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			m.connections.Add(1)
		}
	}
	t.Cleanup(m.Close)
	return m
}

func serve(t *testing.T, respond func(http.ResponseWriter, call)) *mock {
	m := newMock(t, respond)
	m.Start()
	return m
}

func connect(t *testing.T, endpoints string, options ...lockstead.Option) *lockstead.Client {
	t.Helper()
	client, err := lockstead.New(endpoints, options...)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func take(t *testing.T, client *lockstead.Client, name string, options lockstead.Options) *lockstead.Lock {
	t.Helper()
	lock, err := client.Lock(t.Context(), name, options)
	if err != nil {
		t.Fatal(err)
	}
	return lock
}

func eventually(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	for giveUp := time.Now().Add(30 * time.Second); !isTrue(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(giveUp) {
			t.Fatal("expected that ", what)
		}
	}
}
