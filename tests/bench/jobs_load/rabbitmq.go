// SPDX-License-Identifier: Apache-2.0

package main

import (
	"log"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A quorum queue. AMQP has no answer to an ack, but the prefetch holds the next job back until the ack is applied.
type rabbitQueue struct {
	url     string
	control *amqp.Channel
}

func dialRabbitMQ(url string) *amqp.Channel { return must(must(amqp.Dial(url)).Channel()) }

func openRabbitMQ(url string) queue {
	q := rabbitQueue{url, dialRabbitMQ(url)}
	// The last acks of an earlier load may have been lost with its connections.
	must(q.control.QueueDelete("jobs", false, false, false))
	q.declare()
	return q
}

func (q rabbitQueue) declare() amqp.Queue {
	return must(q.control.QueueDeclare("jobs", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
}

// The count leaves out delivered jobs.
func (q rabbitQueue) length() int { return q.declare().Messages }

func (q rabbitQueue) newProducer() producer {
	channel := dialRabbitMQ(q.url)
	check(channel.Confirm(false))
	return func(jobs [][]byte) {
		var confirmations []*amqp.DeferredConfirmation
		for _, job := range jobs {
			message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: job}
			confirmations = append(confirmations, must(channel.PublishWithDeferredConfirm("", "jobs", false, false, message)))
		}
		for _, confirmation := range confirmations {
			if !confirmation.Wait() {
				log.Fatal("RabbitMQ has refused a job")
			}
		}
	}
}

func (q rabbitQueue) newWorker(batch int) worker {
	channel := dialRabbitMQ(q.url)
	check(channel.Qos(batch, 0, false))
	return func(l *ledger) {
		for message := range must(channel.Consume("jobs", "", false, false, false, false, nil)) {
			l.noteArrival(message.Body)
			check(message.Ack(false))
			l.noteAcks(1)
		}
		log.Fatal("RabbitMQ has closed a channel")
	}
}
