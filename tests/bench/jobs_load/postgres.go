// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	postgresTake = "DELETE FROM jobs WHERE id = ANY (ARRAY(SELECT id FROM jobs ORDER BY id LIMIT %d FOR UPDATE SKIP LOCKED)) RETURNING body"
	postgresPoll = 20 * time.Millisecond
)

// A table. The commit of the DELETE is the ack. NOTIFY serialises commits, so only idle workers use it: one listener
// wakes one worker for each job. Otherwise a worker that finds nothing polls.
type postgresQueue struct {
	url     string
	control *pgx.Conn
	wakeUps chan bool // nil without NOTIFY
}

func dialPostgres(url string) *pgx.Conn {
	return must(pgx.Connect(ctx, url+"?sslmode=disable&enable_seqscan=off&jit=off"))
}

func openPostgres(url string, usesNotify bool) queue {
	q := postgresQueue{url: url, control: dialPostgres(url)}
	// A new table has no dead rows of an earlier load.
	must(q.control.Exec(ctx, "DROP TABLE IF EXISTS jobs; CREATE TABLE jobs (id bigserial PRIMARY KEY, body bytea NOT NULL)"))
	if usesNotify {
		q.wakeUps = make(chan bool, jobsMax)
		listener := dialPostgres(url)
		must(listener.Exec(ctx, "LISTEN jobs"))
		go func() {
			for {
				must(listener.WaitForNotification(ctx))
				q.wakeUps <- true
			}
		}()
	}
	return q
}

func (q postgresQueue) length() (count int) {
	check(q.control.QueryRow(ctx, "SELECT count(*) FROM jobs").Scan(&count))
	return count
}

func (q postgresQueue) newProducer() producer {
	connection, insert := dialPostgres(q.url), "INSERT INTO jobs (body) VALUES ($1)"
	if q.wakeUps != nil {
		insert += " RETURNING pg_notify('jobs', '')"
	}
	return func(jobs [][]byte) {
		var statements pgx.Batch
		for _, job := range jobs {
			statements.Queue(insert, job)
		}
		check(connection.SendBatch(ctx, &statements).Close())
	}
}

// runTransaction takes and acknowledges one batch. It returns false if there was no job.
func runTransaction(connection *pgx.Conn, take string, l *ledger) bool {
	var statements pgx.Batch
	var jobs [][]byte
	statements.Queue("BEGIN")
	statements.Queue(take).Query(func(rows pgx.Rows) (err error) {
		jobs, err = pgx.CollectRows(rows, pgx.RowTo[[]byte])
		return err
	})
	check(connection.SendBatch(ctx, &statements).Close())
	for _, job := range jobs {
		l.noteArrival(job)
	}
	must(connection.Exec(ctx, "COMMIT"))
	l.noteAcks(len(jobs))
	return len(jobs) > 0
}

func (q postgresQueue) newWorker(batch int) worker {
	connection, take := dialPostgres(q.url), fmt.Sprintf(postgresTake, batch)
	if q.wakeUps == nil {
		return func(l *ledger) {
			for {
				if !runTransaction(connection, take, l) {
					time.Sleep(postgresPoll)
				}
			}
		}
	}
	return func(l *ledger) {
		for range q.wakeUps {
			if !runTransaction(connection, take, l) {
				q.wakeUps <- true // another worker took this job, and that worker's own was not yet visible
			}
		}
	}
}
