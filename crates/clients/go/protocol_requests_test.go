package lockstead

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

// acquisitionFields is an acquire as encoding/json writes and reads it.
type acquisitionFields struct {
	Name       *string         `json:"name,omitempty"`
	Names      []string        `json:"names,omitempty"`
	Mode       string          `json:"mode,omitempty"`
	Limit      int             `json:"limit,omitempty"`
	Permits    int             `json:"permits,omitempty"`
	Owner      *string         `json:"owner,omitempty"`
	NewUse     bool            `json:"new_use,omitempty"`
	TTL        int64           `json:"ttl_ms,omitempty"`
	Delay      int64           `json:"delay_ms,omitempty"`
	Metadata   json.RawMessage `json:"metadata,omitempty"`
	UnlessDone bool            `json:"unless_done"`
	Wait       int64           `json:"wait_ms"`
	Queued     int64           `json:"queued_ms"`
	RequestID  string          `json:"request_id"`
	Schedule   string          `json:"schedule,omitempty"`
	Zone       string          `json:"zone,omitempty"`
	ZoneRule   string          `json:"zone_rule,omitempty"`
	At         string          `json:"at,omitempty"`
}

// byTokenFields is a renewal or a release as encoding/json writes it.
type byTokenFields struct {
	Name   string `json:"name"`
	Token  string `json:"token"`
	TTL    int64  `json:"ttl_ms,omitempty"`
	Done   bool   `json:"done,omitempty"`
	Result string `json:"result,omitempty"`
	Use    int64  `json:"use_number,omitempty"`
}

// dice makes values that are often empty or extreme, from a fixed seed.
type dice struct{ *rand.Rand }

func newDice() dice { return dice{rand.New(rand.NewPCG(1, 2))} }

func oneOf[T any](d dice, values ...T) T { return values[d.IntN(len(values))] }

func (d dice) number() int64 {
	return oneOf(d, 0, 0, 1, -1, d.Int64N(100_000), math.MaxInt64, math.MinInt64)
}

func (d dice) text() (text string) {
	for range d.IntN(4) {
		text += oneOf(d, "jobs/7", string([]byte{byte(d.IntN(256))}), string(d.Int32N(0x11_0000)), "\u2028")
	}
	return text
}

func checkEncoding(t *testing.T, body payload, fields any) {
	t.Helper()
	want, err := json.Marshal(fields)
	if got := body.appendJSON([]byte("before")); err != nil || string(got) != "before"+string(want) {
		t.Fatalf("got %s, want %s (%v)", got, want, err)
	}
}

func TestAcquireIsEncodedAsByEncodingJSON(t *testing.T) {
	d := newDice()
	for range 5_000 {
		owner := d.text()
		a := acquisition{Name: d.text(), Also: oneOf(d, nil, []string{d.text()}, []string{d.text(), d.text()}), Mode: d.text(),
			Limit: int(d.number()), Permits: int(d.number()), Owner: oneOf(d, nil, &owner), TTL: d.number(), Delay: d.number(),
			Metadata: oneOf(d, "", metadata(map[string]string{d.text(): d.text()})), UnlessDone: oneOf(d, true, false),
			Wait: d.number(), RequestID: d.text()}
		fields := acquisitionFields{&a.Name, nil, a.Mode, a.Limit, a.Permits, a.Owner, a.Owner != nil, a.TTL, a.Delay,
			[]byte(a.Metadata), a.UnlessDone, a.Wait, 0, a.RequestID, "", "", "", ""}
		if oneOf(d, true, false) {
			fields.Schedule, fields.Zone, fields.ZoneRule, fields.At = d.text(), d.text(), d.text(), d.text()
			a.job = &jobTerms{cronSchedule: cronSchedule{fields.Schedule, zone{fields.Zone, fields.ZoneRule}}, at: fields.At}
		}
		if len(a.Also) > 0 {
			fields.Name, fields.Names = nil, a.names()
		}
		checkEncoding(t, &a, fields)
	}
}

func TestRenewalsReleasesAndBatchesAreEncodedAsByEncodingJSON(t *testing.T) {
	d := newDice()
	for range 500 {
		var all batch
		var operations []object
		for range 1 + d.IntN(4) {
			b := byToken{d.text(), d.text(), d.number(), oneOf(d, true, false), d.text(), d.number()}
			fields, name := byTokenFields{b.name, b.token, b.ttlMS, b.done, b.result, b.useNumber}, oneOf(d, "renew", "release")
			checkEncoding(t, b, fields)
			all.add("/v1/locks/"+name, b)
			operations = append(operations, object{name: fields})
			if all.add(renewPath, byToken{name: tooLongForABatch}) {
				t.Fatal("a batch has no limit")
			}
		}
		if want := (object{"operations": operations}).appendJSON(nil); string(all.content()) != string(want) {
			t.Fatalf("got %s, want %s", all.content(), want)
		}
	}
}

var tooLongForABatch = strings.Repeat("x", batchBytesMax)

func TestOwnLabelsOverrideThoseOfTheProgramForOneLockOnly(t *testing.T) {
	host, _ := os.Hostname()
	check := func(own, differences map[string]string) {
		t.Helper()
		want := map[string]string{"host": host, "pid": fmt.Sprint(os.Getpid()), "program": programLabels()["program"]}
		maps.Copy(want, differences)
		var got map[string]string
		if err := json.Unmarshal([]byte(metadata(own)), &got); err != nil || !maps.Equal(got, want) {
			t.Errorf("got %v, want %v (%v)", got, want, err)
		}
	}
	check(map[string]string{"host": "mine", "a": strings.Repeat("€", 99)}, map[string]string{"host": "mine", "a": strings.Repeat("€", 85)})
	check(map[string]string{"b": "2"}, map[string]string{"b": "2"})
	check(nil, nil)
}
