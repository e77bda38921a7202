package lockstead

// A reader for the successes of acquires, renewals and releases, in the plain form in which nodes write them: known fields,
// no spaces, no escapes. It is several times as fast as encoding/json.
//
// Invariant: it never refuses a text. It either gives what encoding/json would give, or leaves the text to encoding/json.

import (
	"time"
	"unicode/utf8"
)

// digitsMax is the length of the longest number that surely fits an int64.
const digitsMax = 18

// plainBody has the fields of a success. Its slices point into the text.
type plainBody struct {
	name, token    []byte
	fence, waited  int64
	ttl, expiresIn int64 // -1 if missing
}

// plainReader consumes a text from its start. After a failure, the results of its methods mean nothing.
type plainReader struct {
	rest      []byte
	hasFailed bool
}

func decodeGrant(text []byte) answer {
	if b, isPlain := readPlainBody(text); isPlain {
		g := grant{lease: b.lease(), Name: string(b.name), Token: string(b.token), Fence: uint64(b.fence)}
		if g.isWhole() {
			return g
		}
	}
	return decode[grant](text)
}

func decodeLease(text []byte) answer {
	if b, isPlain := readPlainBody(text); isPlain {
		if l := b.lease(); l.isWhole() {
			return l
		}
	}
	return decode[lease](text)
}

func decodeReleased(text []byte) answer {
	if b, isPlain := readPlainBody(text); isPlain && len(b.name) > 0 {
		return released{Name: string(b.name)}
	}
	return decode[released](text)
}

// readPlainDeadline is decodeLease and lease.deadline, without an allocation.
func readPlainDeadline(text []byte, sent time.Duration) (deadline time.Duration, isPlain bool) {
	b, isPlain := readPlainBody(text)
	l := lease{TTL: &b.ttl, ExpiresIn: &b.expiresIn, Waited: b.waited}
	return l.deadline(sent), isPlain && l.isWhole()
}

func (b plainBody) lease() lease {
	lengths := [...]int64{b.ttl, b.expiresIn} // one allocation for both
	return lease{TTL: &lengths[0], ExpiresIn: &lengths[1], Waited: b.waited}
}

func readPlainBody(text []byte) (b plainBody, isPlain bool) {
	r := plainReader{rest: text}
	b = r.body()
	return b, r.isAtEnd()
}

// readPlainBatch splits the answer to a batch of this size in which all operations have succeeded.
func readPlainBatch(text []byte, size int) (answers []batchAnswer, isPlain bool) {
	r := plainReader{rest: text}
	answers = make([]batchAnswer, 0, size)
	r.expect(`{"answers":[`)
	for hasMore := true; hasMore && !r.hasFailed; hasMore = r.skip(",") {
		r.expect(`{"status":200,"body":`)
		from := r.rest
		r.body()
		answers = append(answers, batchAnswer{Status: 200, Body: from[:len(from)-len(r.rest)]})
		r.expect("}")
	}
	r.expect("]}")
	return answers, r.isAtEnd()
}

func (r *plainReader) body() plainBody {
	b := plainBody{ttl: -1, expiresIn: -1}
	r.expect("{")
	for hasMore := true; hasMore && !r.hasFailed; hasMore = r.skip(",") {
		switch {
		case r.skip(`"name":`):
			b.name = r.text()
		case r.skip(`"token":`):
			b.token = r.text()
		case r.skip(`"fence":`):
			b.fence = r.number()
		case r.skip(`"ttl_ms":`):
			b.ttl = r.number()
		case r.skip(`"expires_in_ms":`):
			b.expiresIn = r.number()
		case r.skip(`"waited_ms":`):
			b.waited = r.number()
		case r.skip(`"renewed":`):
			if !r.skip("true") {
				r.expect("false")
			}
		default:
			r.hasFailed = true
		}
	}
	r.expect("}")
	return b
}

func (r *plainReader) text() []byte {
	r.expect(`"`)
	length, all := 0, byte(0)
	for _, c := range r.rest {
		if c < ' ' || c == '"' || c == '\\' {
			break
		}
		length, all = length+1, all|c
	}
	text := r.rest[:length]
	r.rest, r.hasFailed = r.rest[length:], r.hasFailed || all >= utf8.RuneSelf && !utf8.Valid(text)
	r.expect(`"`)
	return text
}

func (r *plainReader) number() (number int64) {
	digits := 0
	for ; digits < len(r.rest) && '0' <= r.rest[digits] && r.rest[digits] <= '9'; digits++ {
		number = 10*number + int64(r.rest[digits]-'0')
	}
	if digits == 0 || digits > digitsMax || digits > 1 && r.rest[0] == '0' {
		r.hasFailed = true
	}
	r.rest = r.rest[digits:]
	return number
}

// skip consumes a prefix, and says whether it was there.
func (r *plainReader) skip(prefix string) bool {
	if len(r.rest) < len(prefix) || string(r.rest[:len(prefix)]) != prefix {
		return false
	}
	r.rest = r.rest[len(prefix):]
	return true
}

func (r *plainReader) expect(prefix string) {
	if !r.skip(prefix) {
		r.hasFailed = true
	}
}

func (r *plainReader) isAtEnd() bool { return !r.hasFailed && len(r.rest) == 0 }
