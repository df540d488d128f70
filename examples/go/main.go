// SPDX-License-Identifier: Apache-2.0

// Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.
//
//	thebes queue add jobs
package main

import (
	"context"
	"errors"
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

func resize(image string, attempt uint64) error {
	if image == "image 2" && attempt == 1 {
		return errors.New("the disk is busy")
	}
	return nil
}

// handle runs the job, with heartbeats that keep it from other workers.
func handle(job jetstream.Msg, ackWait time.Duration) error {
	metadata, err := job.Metadata()
	if err != nil {
		return err
	}

	result := make(chan error)
	go func() { result <- resize(string(job.Data()), metadata.NumDelivered) }()
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(ackWait / 3):
			_ = job.InProgress() // the next heartbeat makes up for a lost one
		}
	}
}

// retry repeats a request until it succeeds, which outlasts an outage.
func retry(request func() error) {
	for err := request(); err != nil; err = request() {
		if errors.Is(err, nats.ErrConnectionClosed) {
			log.Fatal(err)
		}
		if !errors.Is(err, nats.ErrTimeout) { // a fetch from an empty queue times out
			log.Printf("cannot reach the queue: %v", err)
			time.Sleep(time.Second)
		}
	}
}

func main() {
	url := os.Getenv("NATS_URL")
	if url == "" {
		url = nats.DefaultURL
	}
	ctx := context.Background()
	nc, err := nats.Connect(url, nats.MaxReconnects(-1))
	check(err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	check(err)

	// The publish returns when the job is on disk. With jetstream.WithMsgID, repeating it would be harmless.
	for number := 1; number <= 3; number++ {
		_, err = js.Publish(ctx, "jobs", fmt.Appendf(nil, "image %d", number))
		check(err)
	}

	// All processes that name the group "workers" share the jobs. A real worker does not stop after three.
	workers, err := js.Consumer(ctx, "jobs", "workers")
	check(err)
	for done := 0; done < 3; {
		var group *jetstream.ConsumerInfo
		var job jetstream.Msg
		retry(func() (err error) {
			if group, err = workers.Info(ctx); err != nil {
				return err
			}
			// Messages and Consume would prefetch jobs, which use up their ack wait in the buffer.
			job, err = workers.Next(jetstream.FetchMaxWait(5 * time.Second))
			return err
		})

		if err := handle(job, group.Config.AckWait); err != nil {
			fmt.Printf("%s failed: %v\n", job.Data(), err)
			retry(job.Nak) // the queue retries the job with backoff, then dead-letters it
			continue
		}
		fmt.Printf("%s is done\n", job.Data())
		retry(func() error { return job.DoubleAck(ctx) })
		done++
	}
}
