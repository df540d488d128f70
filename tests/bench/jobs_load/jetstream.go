// SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Thebes and nats-server. The stream "jobs" and its consumer "workers" exist already.
type jetStreamQueue struct {
	url    string
	stream jetstream.Stream
}

func dialJetStream(url string) jetstream.JetStream {
	connection := must(nats.Connect(url, nats.NoReconnect(), nats.Timeout(patience)))
	return must(jetstream.New(connection, jetstream.WithDefaultTimeout(patience)))
}

func openJetStream(url string) queue {
	return jetStreamQueue{url, must(dialJetStream(url).Stream(ctx, "jobs"))}
}

func (q jetStreamQueue) length() int { return int(must(q.stream.Info(ctx)).State.Msgs) }

func (q jetStreamQueue) newProducer() producer {
	js := dialJetStream(q.url)
	return func(jobs [][]byte) {
		if len(jobs) == 1 {
			must(js.Publish(ctx, "jobs", jobs[0]))
			return
		}
		var confirmations []jetstream.PubAckFuture
		for _, job := range jobs {
			confirmations = append(confirmations, must(js.PublishAsync("jobs", job)))
		}
		for _, confirmation := range confirmations {
			select {
			case <-confirmation.Ok():
			case err := <-confirmation.Err():
				check(err)
			}
		}
	}
}

func (q jetStreamQueue) newWorker(batch int) worker {
	consumer := must(dialJetStream(q.url).Consumer(ctx, "jobs", "workers"))
	return func(l *ledger) {
		messages := must(consumer.Messages(jetstream.PullMaxMessages(batch)))
		for count := 1; ; count++ {
			message := must(messages.Next())
			l.noteArrival(message.Data())
			if count%batch == 0 { // one wait for each batch, as with the other systems
				check(message.DoubleAck(ctx))
			} else {
				check(message.Ack())
			}
			l.noteAcks(1)
		}
	}
}
