// SPDX-License-Identifier: Apache-2.0

// Uses the cluster of examples/cluster through nats.go, each user at another node. The working directory has the output of make-certificates.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const patience = 30 * time.Second

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

type user struct {
	*nats.Conn
	js     jetstream.JetStream
	errors chan error
}

func connect(name, node string) user {
	errs := make(chan error, 16)
	nc := must(nats.Connect("tls://"+node+":4222", nats.RootCAs(name+"/ca.pem"), nats.ClientCert(name+"/cert.pem", name+"/key.pem"),
		nats.CustomInboxPrefix("_INBOX_"+name), nats.Timeout(patience),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { errs <- err })))
	return user{nc, must(jetstream.New(nc)), errs}
}

func (u user) expectRefusal(what string) {
	select {
	case err := <-u.errors:
		if !errors.Is(err, nats.ErrPermissionViolation) {
			log.Panicf("%s: %v", what, err)
		}
	case <-time.After(patience):
		log.Panicf("%s was not refused", what)
	}
}

func (u user) mayNotPublish(subject string) {
	must(0, u.PublishRequest(subject, u.NewInbox(), nil))
	u.expectRefusal("publishing to " + subject)
}

func (u user) mayNotSubscribe(subject string) {
	must(u.SubscribeSync(subject))
	u.expectRefusal("subscribing to " + subject)
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
	defer cancel()
	admin, shop, billing := connect("admin", "node1"), connect("shop", "node2"), connect("billing", "node3")
	stream := must(admin.js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Replicas: 3}))
	must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy}))

	consumer := must(billing.js.Consumer(ctx, "ORDERS", "billing"))
	for i := range 10 {
		order := fmt.Sprint("order ", i)
		must(shop.js.Publish(ctx, "orders.new", []byte(order), jetstream.WithMsgID(order), jetstream.WithRetryAttempts(100)))
		message := must(consumer.Next(jetstream.FetchMaxWait(patience)))
		if string(message.Data()) != order {
			log.Panicf("received %q instead of %q", message.Data(), order)
		}
		must(0, message.DoubleAck(ctx))
	}

	shop.mayNotPublish("$JS.API.STREAM.DELETE.ORDERS")
	shop.mayNotPublish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing")
	shop.mayNotSubscribe("_INBOX_billing.>")
	billing.mayNotPublish("orders.new")
	billing.mayNotSubscribe("orders.>")
	if _, err := nats.Connect("tls://node1:4222", nats.RootCAs("shop/ca.pem")); err == nil {
		log.Panic("a client without a certificate was accepted")
	}
	info := must(stream.Info(ctx))
	fmt.Printf("%d messages, %d replicas, %d acknowledged\n", info.State.Msgs, 1+len(info.Cluster.Replicas), must(consumer.Info(ctx)).AckFloor.Stream)
}
