package lockstead

import (
	"encoding/json"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// request is what a call asks for.
type request struct {
	path   string
	body   payload // nil for a GET
	decode func([]byte) answer
}

// read returns the success or the error in a response. Both are nil if it is something else.
func (r request) read(status int, text []byte) (answer, *Error) {
	if status == http.StatusOK {
		return r.decode(text), nil
	}
	return nil, decodeError(status, text)
}

// payload is the body of a request. Acquires, renewals and releases are encoded by hand, because reflection would take
// more CPU time than the rest of the call.
type payload interface {
	appendJSON(text []byte) []byte
}

// object is the body of a rare request.
type object map[string]any

func (o object) appendJSON(text []byte) []byte {
	encoded, _ := json.Marshal(o) // Strings and numbers can't fail.
	return append(text, encoded...)
}

// byToken is the body of a renewal or a release.
type byToken struct {
	name, token string
	ttlMS       int64  // of a renewal; 0 means the TTL that the lock has
	done        bool   // of a renewal that keeps the lock
	result      string // of the release of a scheduled job
	useNumber   int64  // of a release that a node has refused with other_use
}

func (b byToken) appendJSON(text []byte) []byte {
	text = appendString(append(text, `{"name":`...), b.name)
	text = appendString(append(text, `,"token":`...), b.token)
	text = appendNumberIfAny(text, `,"ttl_ms":`, b.ttlMS)
	if b.done {
		text = append(text, `,"done":true`...)
	}
	text = appendStringIfAny(text, `,"result":`, b.result)
	text = appendNumberIfAny(text, `,"use_number":`, b.useNumber)
	return append(text, '}')
}

func renewRequest(body byToken) request {
	return request{path: renewPath, body: body, decode: decodeLease}
}

func releaseRequest(body byToken) request {
	return request{path: releasePath, body: body, decode: decodeReleased}
}

// acquisition is the body of an acquire.
type acquisition struct {
	Name       string // of a pool: the first
	Also       []string
	AnyOf      []string // nil unless it asks for a pool
	Mode       string
	Limit      int
	Permits    int
	Owner      *string
	TTL        int64
	Delay      int64
	Labels     map[string]string // the caller's own
	Metadata   string            // all labels in JSON, or empty to send none
	UnlessDone bool
	Wait       int64
	Continued  bool      // The caller asks again at once if the wait ends.
	RequestID  string    // The same request again gets the same grant.
	job        *jobTerms // nil without a schedule

	holds    callerHolds // empty without a wait
	purpose  purpose
	isTry    bool          // It asks without the wait of its budget.
	givenTTL time.Duration // before it was rounded, for messages
	since    time.Duration // when the call began, on the clock of now; the time since then keeps its place in the queue
}

// purpose is the form in which a caller gets its lock.
type purpose uint8

const (
	forBareToken purpose = iota // Acquire and the like
	forGuard                    // Lock and the like
	forBlock                    // Run and the like
)

// names returns a new slice of all names.
func (a *acquisition) names() []string {
	if a.AnyOf != nil {
		return slices.Clone(a.AnyOf)
	}
	return append([]string{a.Name}, a.Also...)
}

// narrowedTo returns what was granted: for a pool, the request for the one lock that the grant names.
func (a acquisition) narrowedTo(granted grant) acquisition {
	if a.AnyOf != nil {
		a.Name, a.AnyOf = granted.Name, nil
	}
	return a
}

// queuedMS is read when the request is sent, since it may wait for a batch or a connection before that.
func (a *acquisition) queuedMS() int64 {
	if a.since == 0 {
		return 0
	}
	return (now() - a.since).Milliseconds()
}

// appendNames begins a body.
func (a *acquisition) appendNames(text []byte) []byte {
	switch {
	case a.AnyOf != nil:
		return appendList(append(text, `{"any_of":`...), a.Name, a.AnyOf[1:])
	case len(a.Also) > 0:
		return appendList(append(text, `{"names":`...), a.Name, a.Also)
	}
	return appendString(append(text, `{"name":`...), a.Name)
}

func (a *acquisition) appendJSON(text []byte) []byte {
	text = appendStringIfAny(a.appendNames(text), `,"mode":`, a.Mode)
	text = appendNumberIfAny(text, `,"limit":`, int64(a.Limit))
	text = appendNumberIfAny(text, `,"permits":`, int64(a.Permits))
	if a.Owner != nil {
		text = appendString(append(text, `,"owner":`...), *a.Owner)
		text = append(text, `,"new_use":true`...) // The nodes then refuse the late releases of this owner's earlier uses.
	}
	text = appendNumberIfAny(text, `,"ttl_ms":`, a.TTL)
	text = appendNumberIfAny(text, `,"delay_ms":`, a.Delay)
	if a.Metadata != "" {
		text = append(append(text, `,"metadata":`...), a.Metadata...)
	}
	text = strconv.AppendBool(append(text, `,"unless_done":`...), a.UnlessDone)
	text = strconv.AppendInt(append(text, `,"wait_ms":`...), a.Wait, 10)
	if a.Continued {
		text = append(text, `,"continued":true`...)
	}
	text = strconv.AppendInt(append(text, `,"queued_ms":`...), a.queuedMS(), 10)
	text = appendString(append(text, `,"request_id":`...), a.RequestID)
	if a.job != nil {
		text = a.job.appendFields(text)
		text = appendStringIfAny(text, `,"at":`, a.job.at)
	}
	return append(text, '}')
}

// cancellation is the body of a cancel.
type cancellation struct {
	of          *acquisition
	exceptFence uint64
}

func (c cancellation) appendJSON(text []byte) []byte {
	text = appendString(append(c.of.appendNames(text), `,"request_id":`...), c.of.RequestID)
	return append(appendNumberIfAny(text, `,"except_fence":`, int64(c.exceptFence)), '}')
}

// declaration is the body of a request that declares a job.
type declaration struct {
	name string
	cronSchedule
	overdueAfterMS int64 // 0 means the default of the nodes
}

func (d declaration) appendJSON(text []byte) []byte {
	text = d.appendFields(appendString(append(text, `{"name":`...), d.name))
	return append(appendNumberIfAny(text, `,"overdue_after_ms":`, d.overdueAfterMS), '}')
}

// cronSchedule says when the periods of a job begin.
type cronSchedule struct {
	expression string
	zone       zone
}

func (s cronSchedule) appendFields(text []byte) []byte {
	text = appendStringIfAny(text, `,"schedule":`, s.expression)
	text = appendStringIfAny(text, `,"zone":`, s.zone.name)
	return appendStringIfAny(text, `,"zone_rule":`, s.zone.rule)
}

var (
	programLabels = sync.OnceValue(func() map[string]string {
		host, _ := os.Hostname()
		program, _ := os.Executable()
		return map[string]string{"host": host, "pid": strconv.Itoa(os.Getpid()), "program": filepath.Base(program)}
	})
	programMetadata = sync.OnceValue(func() string { return encodeWithProgram(nil) })
)

// metadata returns the labels of a lock in JSON: the caller's own, and which program has it unless these say that.
func metadata(own map[string]string) string {
	if len(own) == 0 {
		return programMetadata()
	}
	return encodeWithProgram(own)
}

// encodeWithProgram cuts values that are too long.
func encodeWithProgram(own map[string]string) string {
	all := maps.Clone(programLabels())
	maps.Copy(all, own)
	for name, text := range all {
		all[name] = strings.ToValidUTF8(text[:min(len(text), 256)], "") // without a character that was cut in two
	}
	encoded, _ := json.Marshal(all) // Strings can't fail.
	return string(encoded)
}

// milliseconds rounds up: somebody who wrote 30 and meant 30*time.Second is refused, and doesn't get the default.
func milliseconds(d time.Duration) int64 {
	return int64(math.Ceil(float64(d) / float64(time.Millisecond)))
}

// isPlainByte says which bytes encoding/json surely leaves as they are.
var isPlainByte = func() (table [256]bool) {
	for c := ' '; c <= '~'; c++ {
		table[c] = !strings.ContainsRune(`"\<>&`, c)
	}
	return table
}()

// appendString leaves all escaping to encoding/json.
func appendString(text []byte, value string) []byte {
	for i := range len(value) {
		if !isPlainByte[value[i]] {
			encoded, _ := json.Marshal(value) // A string can't fail.
			return append(text, encoded...)
		}
	}
	return append(append(append(text, '"'), value...), '"')
}

func appendList(text []byte, first string, rest []string) []byte {
	text = appendString(append(text, '['), first)
	for _, value := range rest {
		text = appendString(append(text, ','), value)
	}
	return append(text, ']')
}

func appendStringIfAny(text []byte, prefix, value string) []byte {
	if value == "" {
		return text
	}
	return appendString(append(text, prefix...), value)
}

func appendNumberIfAny(text []byte, prefix string, value int64) []byte {
	if value == 0 {
		return text
	}
	return strconv.AppendInt(append(text, prefix...), value, 10)
}
