// Go's service for test_waits.py. Its workers are goroutines.
package main

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"
	"time"

	"lockstead"
)

var options = lockstead.Options{TTL: 300 * time.Second, Wait: 300 * time.Second}

type worker struct {
	Names []string
	Work  float64 // in seconds
}

func (w worker) nest(ctx context.Context, client *lockstead.Client, fences []uint64) error {
	if len(fences) == len(w.Names) {
		time.Sleep(time.Duration(w.Work * float64(time.Second)))
		return json.NewEncoder(os.Stdout).Encode(map[string]any{"names": w.Names, "fences": fences})
	}
	return client.Run(ctx, w.Names[len(fences)], options, func(ctx context.Context, lock *lockstead.Lock) error {
		return w.nest(ctx, client, append(fences, lock.Fence))
	})
}

func main() {
	client, err := lockstead.New("")
	if err != nil {
		log.Fatal(err)
	}
	input := json.NewDecoder(os.Stdin)
	for {
		var w worker
		if err := input.Decode(&w); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		go func() {
			if err := w.nest(context.Background(), client, nil); err != nil {
				log.Print(err)
			}
		}()
	}
}
