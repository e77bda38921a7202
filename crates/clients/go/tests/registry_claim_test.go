package lockstead_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"lockstead"
)

// grantsAll serves a cluster that never refuses.
func grantsAll(t *testing.T, id string) string {
	return serve(t, func(w http.ResponseWriter, _ call) {
		w.Header().Set("Lockstead-Cluster", id)
		fmt.Fprintf(w, `{"name":"a","token":"%032x","fence":1,"ttl_ms":60000,"expires_in_ms":60000}`, lastSerial.Add(1))
	}).URL
}

func TestOnlyACallThatWaitsForItselfIsWarned(t *testing.T) {
	t.Parallel()
	type terms = lockstead.Terms
	ours, theirs := grantsAll(t, "ours"), grantsAll(t, "theirs")
	for name, test := range map[string]struct {
		outer                 []terms // each in the context of the one before
		inner                 terms
		owner, address        string
		hasEnded, isElsewhere bool
		warnings              int
	}{
		"exclusive":           {outer: []terms{{}}, warnings: 1},
		"two names":           {outer: []terms{{Also: []string{"b"}}}, inner: terms{Also: []string{"b"}}, warnings: 1},
		"permits add up":      {outer: []terms{{Limit: 2}, {Limit: 2}}, inner: terms{Limit: 2}, warnings: 1},
		"the lowest limit":    {outer: []terms{{Limit: 2, Permits: 2}}, inner: terms{Shared: true}, warnings: 1},
		"owner's other terms": {outer: []terms{{Limit: 2}}, inner: terms{Limit: 3}, owner: t.Name(), warnings: 1},
		"owner's same terms":  {outer: []terms{{}}, inner: terms{Limit: 1}, owner: t.Name()},
		"permits fit":         {outer: []terms{{Limit: 3}, {Limit: 3}}, inner: terms{Limit: 3}},
		"another cluster":     {outer: []terms{{}}, address: theirs},
		"another context":     {outer: []terms{{}}, isElsewhere: true},
		"released":            {outer: []terms{{}}, hasEnded: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, log, options := t.Context(), new(journal), lockstead.Options{Owner: test.owner}
			for _, terms := range test.outer {
				lock, err := connect(t, ours).With(terms).Lock(ctx, "a", options)
				if err != nil {
					t.Fatal(err)
				}
				defer lock.Release()
				if test.hasEnded {
					lock.Release()
				}
				if !test.isElsewhere {
					ctx = context.WithoutCancel(lock.Context())
				}
			}
			options.Wait = time.Minute
			err := connect(t, cmp.Or(test.address, ours), log.option()).With(test.inner).Run(ctx, "a", options, succeed)
			if warnings := log.count("waits for itself"); err != nil || warnings != test.warnings {
				t.Errorf("%d warnings, %v", warnings, err)
			}
		})
	}
}
