package lockstead

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// listedFencesMax is how many fencing tokens a node accepts in the header.
const listedFencesMax = 32

// callerHolds is the header Lockstead-Holds of a waiting acquire, from which the leader tells who blocks whom.
type callerHolds string

var (
	// processGuards counts the holds outside a block. Any goroutine may have them.
	processGuards atomic.Int64
	// hasAskedForBareToken never becomes false again, because the client doesn't see such a hold end.
	hasAskedForBareToken atomic.Bool
)

// execFences returns the fencing token of each `lockstead exec` around this process.
var execFences = sync.OnceValue(func() (fences []uint64) {
	for _, word := range strings.Fields(os.Getenv("LOCKSTEAD_EXEC")) {
		_, digits, _ := strings.Cut(word, ":")
		if fence, err := strconv.ParseUint(digits, 10, 64); err == nil && fence > 0 {
			fences = append(fences, fence)
		}
	}
	return fences
})

// holdsOf lists the holds from whose contexts ctx descends. Each is a guess: a lock may have been handed on, and a block
// may give its context to a goroutine that it doesn't wait for.
func holdsOf(ctx context.Context) callerHolds {
	known := execFences()
	var guessed []uint64
	var guards int64
	for h := innermostHold(ctx); h != nil; h = h.outer {
		if !h.isHeld() {
			continue
		}
		guessed = append(guessed, h.fence)
		if !h.isBlock {
			guards++
		}
	}
	mayHaveMore := hasAskedForBareToken.Load() || processGuards.Load() > guards
	var listed []uint64
	var items []string
	for i, fence := range slices.Concat(known, guessed) {
		if slices.Contains(listed, fence) { // Nested holds of an owner share their fencing token.
			continue
		}
		if len(listed) == listedFencesMax {
			mayHaveMore = true
			break
		}
		listed = append(listed, fence)
		item := strconv.FormatUint(fence, 10)
		if i >= len(known) {
			item += "?"
		}
		items = append(items, item)
	}
	if mayHaveMore {
		items = append(items, "?")
	}
	return callerHolds(cmp.Or(strings.Join(items, ","), "none"))
}

func (h callerHolds) hasFence() bool { return h != "none" && h != "?" }
