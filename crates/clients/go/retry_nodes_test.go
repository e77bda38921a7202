package lockstead

import (
	"strings"
	"testing"
	"time"
)

func TestOrderOfNodes(t *testing.T) {
	for _, test := range []struct{ leader, failed, verified, want string }{
		{want: "abc"},
		{leader: "c", want: "cab"},
		{leader: "c", failed: "c", want: "abc"},
		{leader: "a", failed: "cab", want: "cab"},
		{leader: "h", failed: "abc", want: "abch"},
		{leader: "h", failed: "a", verified: "h", want: "bcha"},
		{leader: "h", failed: "abc", verified: "h", want: "habc"},
	} {
		all := newNodes([]string{"http://a", "http://b", "http://c"}, nil)
		all.learnLeader("http://b")
		all.learnLeader(ifAny("http://%s", test.leader))
		at := now()
		for _, n := range all.ranked() {
			name := strings.TrimPrefix(n.address, "http://")
			if i := strings.Index(test.failed, name); i >= 0 {
				n.health.failedAt = at + time.Duration(i)
			}
			if name == test.verified {
				n.health.verifiedAt = at
			}
		}
		var got string
		for _, n := range all.ranked() {
			got += strings.TrimPrefix(n.address, "http://")
		}
		if best := all.best().address; got != test.want || best != "http://"+test.want[:1] {
			t.Errorf("%+v: got %s, and %s as the best", test, got, best)
		}
	}
}
