// SPDX-License-Identifier: Apache-2.0

// Takes the jobs of a consumer with Consume and its defaults. job_worker.py describes the program.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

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
	js, err := jetstream.New(nc)
	check(err)
	consumer, err := js.Consumer(context.Background(), os.Args[1], os.Args[2])
	check(err)
	_, err = consumer.Consume(func(m jetstream.Msg) {
		fmt.Println(string(m.Data()))
		check(m.Ack())
	})
	check(err)
	select {}
}
