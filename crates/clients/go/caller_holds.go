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

// holdsOf lists the holds from whose contexts ctx descends. One outside a block is a guess, since it may have been handed on.
func holdsOf(ctx context.Context) callerHolds {
	known := slices.Clone(execFences())
	var guessed []uint64
	for h := innermostHold(ctx); h != nil; h = h.outer {
		switch {
		case !h.isHeld():
		case h.isBlock:
			known = append(known, h.fence)
		default:
			guessed = append(guessed, h.fence)
		}
	}
	mayHaveMore := hasAskedForBareToken.Load() || processGuards.Load() > int64(len(guessed))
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
