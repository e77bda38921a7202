package lockstead

import (
	"strconv"
	"strings"
	"sync"
)

const (
	// A program that makes up job names must not fill the memory.
	warningsMax     = 1_000
	warningBytesMax = 1_000
)

// warning is what a node has said about the schedule or the zone of a job.
type warning struct{ name, text string }

// warned has the warnings that this process has logged.
var warned = struct {
	sync.Mutex
	all map[warning]bool
}{all: map[warning]bool{}}

// passOnWarnings logs each warning about a job once per process.
func (c *Client) passOnWarnings(name string, texts []string) {
	for _, text := range texts {
		text = escape(strings.ToValidUTF8(text[:min(len(text), warningBytesMax)], ""))
		if (warning{name, text}).isNew() {
			c.loggerOrDefault().Warn(text, "lock", escape(name))
		}
	}
}

// isNew is true only for the first call, until so many others were seen that all are forgotten.
func (w warning) isNew() bool {
	warned.Lock()
	defer warned.Unlock()
	if warned.all[w] {
		return false
	}
	if len(warned.all) >= warningsMax {
		clear(warned.all)
	}
	warned.all[w] = true
	return true
}

// escape writes what could steer a terminal as in a Go string. Not every handler of slog does that itself.
func escape(text string) string {
	return unprintable.ReplaceAllStringFunc(text, func(character string) string {
		return strings.Trim(strconv.QuoteToASCII(character), `"`)
	})
}
