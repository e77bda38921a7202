// Relay forwards TCP connections, and delays each direction by half a round trip. It does not limit the bandwidth.
//
// Once it listens, it measures its own round trip and prints the median in milliseconds. Then it runs until it is killed.
package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"peers/alarm"
)

const (
	usage     = "usage: relay ROUND_TRIP ECHO_LISTEN=ECHO_TARGET LISTEN=TARGET...  (as in 30ms 127.0.0.1:1=127.0.0.1:2)"
	chunksMax = 1 << 14 // in flight in one direction; then the sender has to wait
	pingsMin  = 5
	pingTime  = 500 * time.Millisecond // long enough that a short stall does not move the median
)

// chunk is the result of one read.
type chunk struct {
	data []byte
	due  time.Time
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("relay: ")
	runtime.GOMAXPROCS(1) // More threads would spin, and take CPU time from the nodes.
	if len(os.Args) < 3 {
		log.Fatal(usage)
	}
	roundTrip := must(time.ParseDuration(os.Args[1]))
	for _, route := range os.Args[2:] {
		address, target, isRoute := strings.Cut(route, "=")
		if !isRoute {
			log.Fatal(usage)
		}
		go serve(must(net.Listen("tcp", address)), target, roundTrip/2)
	}
	address, echo, _ := strings.Cut(os.Args[2], "=")
	fmt.Printf("%.3f\n", ping(address, echo).Seconds()*1000)
	select {}
}

func serve(listener net.Listener, target string, delay time.Duration) {
	for {
		caller := must(listener.Accept())
		go func() {
			defer caller.Close()
			node, err := net.Dial("tcp", target)
			if err != nil {
				return // The node has not started yet, and the caller will try again.
			}
			defer node.Close()
			var directions sync.WaitGroup
			directions.Go(func() { forward(caller, node, delay) })
			directions.Go(func() { forward(node, caller, delay) })
			directions.Wait()
		}()
	}
}

// forward copies one direction of a connection. It keeps reading while earlier chunks wait, so delays don't add up.
func forward(from, to net.Conn, delay time.Duration) {
	chunks := make(chan chunk, chunksMax)
	go func() {
		defer close(chunks)
		buffer := make([]byte, 256<<10)
		for {
			size, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{due: time.Now().Add(delay), data: bytes.Clone(buffer[:size])}
		}
	}()
	timer := must(alarm.New())
	defer timer.Close()
	for c := range chunks {
		check(timer.SleepUntil(c.due))
		if _, err := to.Write(c.data); err != nil {
			from.Close() // This ends the reader, and with it this loop.
		}
	}
	_ = to.(*net.TCPConn).CloseWrite() // It fails only if the connection has ended already.
}

// ping starts an echo server, and returns the median round trip to it through the relay at address.
func ping(address, echo string) time.Duration {
	listener := must(net.Listen("tcp", echo))
	defer listener.Close()
	near := must(net.Dial("tcp", address))
	defer near.Close()
	far := must(listener.Accept())
	go func() {
		defer far.Close()
		must(io.Copy(far, far))
	}()
	var times []time.Duration
	message := []byte{0}
	for end := time.Now().Add(pingTime); len(times) < pingsMin || time.Now().Before(end); {
		sent := time.Now()
		must(near.Write(message))
		must(near.Read(message))
		times = append(times, time.Since(sent))
	}
	slices.Sort(times)
	return times[len(times)/2]
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
