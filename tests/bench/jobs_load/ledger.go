// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"log"
	"sync/atomic"
	"time"
)

const (
	smallJobBytes = 512
	largeJobBytes = 64 << 10
	idBytes       = 8
	noiseBytes    = 16 << 20 // more than the window of a compressor
	jobsMax       = 1 << 23
)

// A ledger makes the jobs, and checks that each arrives unchanged. A job is its id, and random bytes that the id selects.
type ledger struct {
	sent, arrived, repeated, acknowledged atomic.Int64

	jobBytes   int
	noise      []byte
	hasArrived []atomic.Bool
	onArrival  func(id int64) // optional; called once for each job
}

func newLedger(jobBytes int) *ledger {
	l := &ledger{jobBytes: jobBytes, noise: make([]byte, noiseBytes+jobBytes), hasArrived: make([]atomic.Bool, jobsMax)}
	must(rand.Read(l.noise))
	return l
}

func (l *ledger) content(id int64) []byte {
	size := int64(l.jobBytes - idBytes) // the contents of consecutive jobs do not overlap
	return l.noise[id*size%noiseBytes:][:size]
}

func (l *ledger) newJobs(count int) [][]byte {
	jobs := make([][]byte, count)
	for i := range jobs {
		id := l.sent.Add(1) - 1
		if id >= jobsMax {
			log.Fatalf("a load has at most %d jobs", jobsMax)
		}
		jobs[i] = append(binary.BigEndian.AppendUint64(make([]byte, 0, l.jobBytes), uint64(id)), l.content(id)...)
	}
	return jobs
}

func (l *ledger) noteArrival(job []byte) {
	if len(job) != l.jobBytes {
		log.Fatalf("a job has %d bytes", len(job))
	}
	id := int64(binary.BigEndian.Uint64(job))
	if id < 0 || id >= l.sent.Load() || !bytes.Equal(job[idBytes:], l.content(id)) {
		log.Fatalf("job %d is damaged, or was never sent", id)
	}
	if l.hasArrived[id].Swap(true) {
		l.repeated.Add(1)
		return
	}
	if l.onArrival != nil {
		l.onArrival(id)
	}
	l.arrived.Add(1)
}

func (l *ledger) noteAcks(count int) { l.acknowledged.Add(int64(count)) }

// awaitAll returns when each job has arrived and is acknowledged, and the queue is empty. The producers must have ended.
func (l *ledger) awaitAll(q queue) {
	sent, deadline := l.sent.Load(), time.Now().Add(patience)
	for l.arrived.Load() < sent || l.acknowledged.Load() < sent || q.length() > 0 {
		if time.Now().After(deadline) {
			log.Fatalf("after %v, %d of %d jobs have arrived, and the queue has %d", patience, l.arrived.Load(), sent, q.length())
		}
		time.Sleep(2 * time.Millisecond)
	}
}
