// SPDX-License-Identifier: Apache-2.0

// Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.
//
//	thebes station add jobs --queue
package main

import (
	"context"
	"errors"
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

func resize(image string, attempt uint64) error {
	if image == "image 2" && attempt == 1 {
		return errors.New("the disk is busy")
	}
	return nil
}

func main() {
	url := os.Getenv("NATS_URL")
	if url == "" {
		url = nats.DefaultURL
	}
	ctx := context.Background()
	nc, err := nats.Connect(url)
	check(err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	check(err)

	// The publish returns when the job is on disk. With jetstream.WithMsgID, repeating it would be harmless.
	for number := 1; number <= 3; number++ {
		_, err = js.Publish(ctx, "jobs", fmt.Appendf(nil, "image %d", number))
		check(err)
	}

	// All processes that name the group "workers" share the jobs. A real worker loops for ever.
	workers, err := js.Consumer(ctx, "jobs", "workers")
	check(err)
	jobs, err := workers.Messages(jetstream.PullMaxMessages(10))
	check(err)
	defer jobs.Stop()
	for done := 0; done < 3; {
		job, err := jobs.Next()
		check(err)
		metadata, err := job.Metadata()
		check(err)
		if err := resize(string(job.Data()), metadata.NumDelivered); err != nil {
			fmt.Printf("%s failed: %v\n", job.Data(), err)
			check(job.Nak()) // again after the queue's delay, and at last a dead letter
			continue
		}
		fmt.Printf("%s is done\n", job.Data())
		check(job.DoubleAck(ctx))
		done++
	}
}
