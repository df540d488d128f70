// SPDX-License-Identifier: Apache-2.0

// Does what the flow of tests/bench/aggregates does, as a client: it counts and adds the orders of the stream IN by shop.
// Each second, and when it has caught up, it publishes the changed totals to "out", and then acknowledges all inputs at
// once. A total has the sequence of its last input, by which a restart could skip repeats.
//
//	totals URL
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const window = 4096

type total struct {
	Key   string  `json:"key"`
	N     int     `json:"n"`
	Total float64 `json:"total"`
	Seq   uint64  `json:"seq"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func store(js jetstream.JetStream, changed []*total) {
	var acks []jetstream.PubAckFuture
	for _, t := range changed {
		acks = append(acks, must(js.PublishAsync("out", must(json.Marshal(t)), jetstream.WithStallWait(time.Minute))))
	}
	for _, ack := range acks {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			log.Fatal(err)
		}
	}
}

func main() {
	js := must(jetstream.New(must(nats.Connect(os.Args[1])), jetstream.WithPublishAsyncMaxPending(2*window)))
	config := jetstream.ConsumerConfig{Durable: "totals", AckPolicy: jetstream.AckAllPolicy, MaxAckPending: -1}
	inputs := must(must(js.CreateConsumer(context.Background(), "IN", config)).Messages(jetstream.PullMaxMessages(window)))
	totals, storedAt, storedSeq := map[string]*total{}, time.Now(), uint64(0)
	var changed []*total
	for {
		input := must(inputs.Next())
		place := must(input.Metadata())
		var order struct {
			Shop  string
			Total float64
		}
		must(0, json.Unmarshal(input.Data(), &order))
		t := totals[order.Shop]
		if t == nil {
			t = &total{Key: order.Shop}
			totals[order.Shop] = t
		}
		if t.Seq <= storedSeq {
			changed = append(changed, t)
		}
		t.N, t.Total, t.Seq = t.N+1, t.Total+order.Total, place.Sequence.Stream
		if place.NumPending == 0 || time.Since(storedAt) >= time.Second {
			store(js, changed)
			must(0, input.Ack())
			changed, storedAt, storedSeq = nil, time.Now(), t.Seq
		}
	}
}
