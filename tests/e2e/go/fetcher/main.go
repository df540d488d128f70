// SPDX-License-Identifier: Apache-2.0

// Takes the jobs of a consumer with Fetch, ten at a time. job_worker.py describes the program.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	nc, err := nats.Connect(os.Getenv("NATS_URL"))
	check(err)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	check(err)
	consumer, err := js.Consumer(context.Background(), os.Args[1], os.Args[2])
	check(err)
	for {
		batch, err := consumer.Fetch(10, jetstream.FetchMaxWait(5*time.Second))
		check(err)
		for m := range batch.Messages() {
			fmt.Println(string(m.Data()))
			check(m.Ack())
		}
	}
}
