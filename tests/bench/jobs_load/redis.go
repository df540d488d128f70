// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/rand"

	"github.com/redis/go-redis/v9"
)

// A stream with a consumer group. A worker acknowledges and deletes its jobs in one round trip.
type redisQueue struct {
	url     string
	control *redis.Client
}

func dialRedis(url string) *redis.Client {
	o := must(redis.ParseURL(url))
	o.PoolSize, o.ReadTimeout, o.MaxRetries, o.Protocol = 1, patience, -1, 2
	client := redis.NewClient(o)
	check(client.Ping(ctx).Err())
	return client
}

func openRedis(url string) queue {
	control := dialRedis(url)
	if must(control.Exists(ctx, "jobs").Result()) == 0 {
		check(control.XGroupCreateMkStream(ctx, "jobs", "workers", "0").Err())
	}
	return redisQueue{url, control}
}

func (q redisQueue) length() int { return int(must(q.control.XLen(ctx, "jobs").Result())) }

func (q redisQueue) newProducer() producer {
	client := dialRedis(q.url)
	return func(jobs [][]byte) {
		pipeline := client.Pipeline()
		for _, job := range jobs {
			pipeline.XAdd(ctx, &redis.XAddArgs{Stream: "jobs", Values: []any{"b", job}})
		}
		must(pipeline.Exec(ctx))
	}
}

func (q redisQueue) newWorker(batch int) worker {
	client := dialRedis(q.url)
	read := &redis.XReadGroupArgs{Group: "workers", Consumer: rand.Text()[:8], Streams: []string{"jobs", ">"}, Count: int64(batch)}
	return func(l *ledger) {
		for {
			var ids []string
			for _, message := range must(client.XReadGroup(ctx, read).Result())[0].Messages {
				l.noteArrival([]byte(message.Values["b"].(string)))
				ids = append(ids, message.ID)
			}
			pipeline := client.Pipeline()
			pipeline.XAck(ctx, "jobs", "workers", ids...)
			pipeline.XDel(ctx, "jobs", ids...)
			must(pipeline.Exec(ctx))
			l.noteAcks(len(ids))
		}
	}
}
