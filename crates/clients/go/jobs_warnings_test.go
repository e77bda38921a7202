package lockstead

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// recorder keeps the warnings of a logger as they were given, without any escaping of its own.
type recorder struct {
	slog.Handler
	messages []string
}

func (r *recorder) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

func (r *recorder) Handle(_ context.Context, record slog.Record) error {
	r.messages = append(r.messages, record.Message)
	return nil
}

func TestWarningsOfANodeAreLoggedOncePerJobAndEscaped(t *testing.T) {
	const warnings = `"warnings":["one","two\n\u001b[2J"]`
	for text, status := range map[string]int{
		strings.TrimSuffix(granted(30_000), "}") + "," + warnings + "}":    200,
		`{"error":{"code":"held","message":"m",` + warnings + `}}`:         409,
		`{"error":{"code":"already_done","message":"m",` + warnings + `}}`: 409,
	} {
		log, name := new(recorder), rand.Text()
		for _, name := range []string{name, name, name + "/other"} {
			client, _ := oneNode(t, func(asked) (int, string) { return status, text })
			Logger(slog.New(log))(client)
			if lock, err := client.With(Terms{Schedule: "@daily", Zone: "UTC"}).Lock(t.Context(), name, Options{}); err == nil {
				_ = lock.Release()
			}
		}
		if want := slices.Repeat([]string{"one", `two\n\x1b[2J`}, 2); !slices.Equal(log.messages, want) {
			t.Errorf("%s: logged %q", text, log.messages)
		}
	}
}

func TestWarningsTakeBoundedMemory(t *testing.T) {
	log := new(recorder)
	client := &Client{logger: slog.New(log)}
	for i := range warningsMax + 1 {
		client.passOnWarnings(fmt.Sprint(i), []string{strings.Repeat("x", 2*warningBytesMax)})
	}
	warned.Lock()
	defer warned.Unlock()
	if len(warned.all) > warningsMax || len(log.messages[0]) > warningBytesMax {
		t.Errorf("kept %d warnings of %d bytes", len(warned.all), len(log.messages[0]))
	}
}
