// SPDX-License-Identifier: Apache-2.0

// watermill publishes its arguments to the queue `jobs`, or without arguments works on that queue. $SETUP chooses the
// subscriber. A worker prints each job, and fails those that begin with "fail".
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-nats/v2/pkg/jetstream"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	natsjs "github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// The manual shows the body of this function.
func existing(url string) (*jetstream.Subscriber, error) {
	workers := func(topic, group string) natsjs.ConsumerConfig { return natsjs.ConsumerConfig{Name: "workers"} }
	subscriber, err := jetstream.NewSubscriber(jetstream.SubscriberConfig{
		URL:                 url,
		ResourceInitializer: jetstream.ExistingConsumer(workers, ""),
		ConsumeOptions:      []natsjs.PullConsumeOpt{natsjs.PullMaxMessages(1)},
	})
	return subscriber, err
}

func newSubscriber(url string) message.Subscriber {
	config := jetstream.SubscriberConfig{URL: url}
	switch os.Getenv("SETUP") {
	case "existing":
		return must(existing(url))
	case "push":
		return must(wmnats.NewSubscriber(wmnats.SubscriberConfig{URL: url, QueueGroupPrefix: "mailers",
			JetStream: wmnats.JetStreamConfig{AutoProvision: true, DurablePrefix: "mailers"}}, nil))
	case "grouped":
		config.ResourceInitializer = jetstream.GroupedConsumer("mailers")
	}
	return must(jetstream.NewSubscriber(config))
}

func handle(job *message.Message) error {
	fmt.Println("ran", string(job.Payload))
	if strings.HasPrefix(string(job.Payload), "fail") {
		return errors.New("the job failed")
	}
	return nil
}

func main() {
	url := os.Getenv("NATS_URL")
	if len(os.Args) > 1 {
		publisher := must(jetstream.NewPublisher(jetstream.PublisherConfig{URL: url}))
		for _, text := range os.Args[1:] {
			check(publisher.Publish("jobs", message.NewMessage(watermill.NewUUID(), []byte(text))))
		}
		return
	}

	subscriber := newSubscriber(url)
	check(subscriber.(message.SubscribeInitializer).SubscribeInitialize("jobs"))
	router := must(message.NewRouter(message.RouterConfig{}, nil))
	router.AddNoPublisherHandler("worker", "jobs", subscriber, handle)
	check(router.Run(context.Background()))
}
