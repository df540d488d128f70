// SPDX-License-Identifier: Apache-2.0

// Is the core publisher of tests/bench/quotas. It publishes 2,000 messages of 1 KiB a second to "feed" until its standard input
// ends, and then prints how many the library took without an error, and how often it reconnected. With its default interval
// of PINGs the library would give up a slowed connection only after six minutes, so the interval is short.
//
//	firehose URL
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

const batch, pause = 20, 10 * time.Millisecond

func main() {
	nc, err := nats.Connect(os.Args[1], nats.Name("firehose"), nats.PingInterval(500*time.Millisecond),
		nats.ReconnectWait(100*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("connected")
	ended := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	payload, ticks, sent := make([]byte, 1024), time.Tick(pause), 0
	for {
		select {
		case <-ticks:
			for range batch {
				if nc.Publish("feed", payload) == nil {
					sent++
				}
			}
		case <-ended:
			for attempt := 0; attempt < 3 && nc.Flush() != nil; attempt++ { // a reconnect fails a flush
			}
			fmt.Printf("{\"sent\":%d,\"reconnects\":%d}\n", sent, nc.Stats().Reconnects)
			return
		}
	}
}
