package lockstead

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"
)

// These are as a node writes them.
const (
	plainGrant = `{"name":"größe/7","token":"5b0c3f2a9d184e6fb7c05d21e8a94c63","fence":42,"ttl_ms":30000,"expires_in_ms":29998,` +
		`"waited_ms":3,"renewed":false}`
	plainLease    = `{"name":"a","fence":42,"ttl_ms":30000,"expires_in_ms":29999}`
	plainReleased = `{"name":"a"}`
	plainBatch    = `{"answers":[{"status":200,"body":` + plainGrant + `},{"status":200,"body":` + plainReleased + `}]}`
)

// damage makes up to two changes: each cuts off the end of the text, or replaces a few bytes.
func (d dice) damage(whole string) []byte {
	text := []byte(whole)
	for range d.IntN(3) {
		from := d.IntN(len(text) + 1)
		to := min(from+oneOf(d, 0, 0, 0, 1, 1, 2, 5, len(text)), len(text))
		piece := oneOf(d, "", "0", "-", ".5", "e1", "9999999999999999999", "true", "null", " ", "\n", `"`, `\`, `\n`, `\"`, "\xff",
			",", "}", "]", `"fence":7,`, `"Fence":7,`, `"renewed":true,`, `,"renewed":true`, `"ttl_ms":null,`, d.text())
		text = slices.Replace(text, from, to, []byte(piece)...)
	}
	return text
}

func TestAnswersOfANodeArePlain(t *testing.T) {
	for _, text := range []string{plainGrant, plainLease, plainReleased} {
		if _, isPlain := readPlainBody([]byte(text)); !isPlain {
			t.Error(text)
		}
	}
	if _, isPlain := readPlainBatch([]byte(plainBatch), 2); !isPlain {
		t.Error(plainBatch)
	}
}

func TestAnswersAreDecodedAsByEncodingJSON(t *testing.T) {
	d := newDice()
	for range 20_000 {
		text := d.damage(oneOf(d, plainGrant, plainLease, plainReleased))
		got := []answer{decodeGrant(text), decodeLease(text), decodeReleased(text)}
		want := []answer{decode[grant](text), decode[lease](text), decode[released](text)}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %+v, want %+v", text, got, want)
		}
		if deadline, isPlain := readPlainDeadline(text, 0); isPlain && (want[1] == nil || deadline != want[1].(lease).deadline(0)) {
			t.Fatalf("%q: got %v, want %+v", text, deadline, want[1])
		}
	}
}

func TestBatchesAreSplitAsByEncodingJSON(t *testing.T) {
	d := newDice()
	for range 20_000 {
		text := d.damage(plainBatch)
		if got, isPlain := readPlainBatch(text, 2); isPlain {
			var want batchAnswers
			if err := json.Unmarshal(text, &want); err != nil || !reflect.DeepEqual(got, want.Answers) {
				t.Fatalf("%q: got %+v, want %+v (%v)", text, got, want, err)
			}
		}
	}
}
