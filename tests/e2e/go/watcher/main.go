// SPDX-License-Identifier: Apache-2.0

// Watches a bucket and reads its stream in order with nats.go, and reconnects without end. Prints "watch KEY" and "ordered KEY" for each
// message, until its standard input ends.
//
// usage: nats_go_watcher URLS BUCKET
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, bucket := context.Background(), os.Args[2]
	nc := must(nats.Connect(os.Args[1], nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.Timeout(time.Minute)))
	js := must(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)))
	watcher := must(must(js.KeyValue(ctx, bucket)).WatchAll(ctx))
	go func() {
		for entry := range watcher.Updates() {
			if entry != nil {
				fmt.Println("watch", entry.Key())
			}
		}
	}()
	ordered := must(js.OrderedConsumer(ctx, "KV_"+bucket, jetstream.OrderedConsumerConfig{}))
	must(ordered.Consume(func(m jetstream.Msg) {
		fmt.Println("ordered", strings.TrimPrefix(m.Subject(), "$KV."+bucket+"."))
	}, jetstream.PullExpiry(2*time.Second)))
	must(io.Copy(io.Discard, os.Stdin))
}
