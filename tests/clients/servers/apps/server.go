// A server in Go. At SIGTERM it finishes its requests.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"lockstead"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	client := must(lockstead.New(""))
	journal := must(os.OpenFile(os.Getenv("JOURNAL"), os.O_APPEND|os.O_WRONLY, 0))
	http.HandleFunc("/", func(_ http.ResponseWriter, request *http.Request) {
		name := request.FormValue("name")
		note := func(event string, detail any) { must(fmt.Fprintln(journal, event, "go", os.Getpid(), name, detail)) }
		ctx, cancel := context.WithTimeout(request.Context(), time.Minute)
		defer cancel()
		options := lockstead.Options{TTL: 5 * time.Second, Wait: lockstead.Forever}
		err := client.Run(ctx, name, options, func(_ context.Context, lock *lockstead.Lock) error {
			note("begin", lock.Fence)
			time.Sleep(must(time.ParseDuration(request.FormValue("seconds") + "s")))
			note("end", lock.Fence)
			return nil
		})
		if err != nil {
			note("error", err)
		}
	})
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: "127.0.0.1:" + os.Getenv("PORT")}
	go func() { log.Print(server.ListenAndServe()) }()
	<-running.Done()
	if err := server.Shutdown(context.Background()); err != nil {
		log.Fatal(err)
	}
}
