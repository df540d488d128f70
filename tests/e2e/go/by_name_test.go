// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Needs the empty station `jobs`, by name and with several partitions.
func TestStationByName(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	nc := connect(t)
	js := must(jetstream.New(nc))(t)
	stream := must(js.Stream(ctx, must(js.StreamNameBySubject(ctx, "jobs"))(t)))(t)
	must(stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "go", FilterSubject: "jobs"}))(t)
	must(stream.UpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "go", FilterSubjects: []string{"jobs"}, MaxDeliver: 4}))(t)
	old := must(must(nc.JetStream(nats.MaxWait(30*time.Second)))(t).PullSubscribe("jobs", "old"))(t)
	for _, subject := range []string{"jobs", ""} {
		must(must(nc.JetStream(nats.MaxWait(30*time.Second)))(t).PullSubscribe(subject, "old", nats.Bind("jobs", "old")))(t)
	}
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "jobs", Subjects: []string{"jobs"}}))(t)
	must(js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "jobs"}))(t)
	must(js.UpdateStream(ctx, stream.CachedInfo().Config))(t)
	must(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "go"}))(t)
	must(stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Name: "go"}))(t)
	for range 6 {
		must(js.Publish(ctx, "jobs", []byte("job"), jetstream.WithExpectStream("jobs")))(t)
	}

	if count := must(stream.Info(ctx))(t).State.Msgs; count != 6 {
		t.Fatalf("%d messages", count)
	}
	if info := must(js.Consumer(ctx, "jobs", "go"))(t).CachedInfo(); info.NumPending != 6 || info.Config.MaxDeliver != 4 {
		t.Fatalf("%+v", info)
	}
	if info := must(old.ConsumerInfo())(t); info.NumPending != 6 {
		t.Fatalf("%+v", info)
	}
	var names []string
	for info := range stream.ListConsumers(ctx).Info() {
		names = append(names, info.Name)
	}
	if strings.Join(names, " ") != "go old" {
		t.Fatal(names)
	}
	if !must(stream.PauseConsumer(ctx, "go", time.Now().Add(time.Hour)))(t).Paused {
		t.Fatal("not paused")
	}

	if _, err := stream.GetMsg(ctx, 1); err == nil || !strings.Contains(err.Error(), "jobs$1") {
		t.Fatal(err)
	}
	if err := stream.DeleteConsumer(ctx, "go"); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Consumer(ctx, "go"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Fatal(err)
	}
}
