// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"slices"
	"strconv"
	"strings"
)

// The default tube. The protocol has no batches, so a batch is a pipeline of commands.
type beanstalkQueue struct {
	url     string
	control beanstalkConnection
}

type beanstalkConnection struct{ *bufio.ReadWriter }

func dialBeanstalkd(url string) beanstalkConnection {
	socket := must(net.Dial("tcp", strings.TrimPrefix(url, "beanstalk://")))
	return beanstalkConnection{bufio.NewReadWriter(bufio.NewReader(socket), bufio.NewWriterSize(socket, 1<<16))}
}

// answer sends the buffered commands, and reads one answer, which must begin with an expected word.
func (c beanstalkConnection) answer(expected ...string) (words []string, body []byte) {
	check(c.Flush())
	words = strings.Fields(must(c.ReadString('\n')))
	if len(words) == 0 || !slices.Contains(expected, words[0]) {
		log.Fatalf("beanstalkd has answered %v", words)
	}
	if words[0] != "RESERVED" && words[0] != "OK" {
		return words, nil
	}
	size := must(strconv.Atoi(words[len(words)-1]))
	body = make([]byte, size+len("\r\n"))
	must(io.ReadFull(c, body))
	return words, body[:size]
}

func openBeanstalkd(url string) queue { return beanstalkQueue{url, dialBeanstalkd(url)} }

func (q beanstalkQueue) length() int {
	fmt.Fprint(q.control, "stats\r\n")
	_, stats := q.control.answer("OK")
	return numberAfter(stats, "current-jobs-ready:") + numberAfter(stats, "current-jobs-reserved:")
}

func (q beanstalkQueue) newProducer() producer {
	c := dialBeanstalkd(q.url)
	return func(jobs [][]byte) {
		for _, job := range jobs {
			fmt.Fprintf(c, "put 0 0 300 %d\r\n%s\r\n", len(job), job)
		}
		for range jobs {
			c.answer("INSERTED")
		}
	}
}

func (q beanstalkQueue) newWorker(batch int) worker {
	c, reserve := dialBeanstalkd(q.url), "reserve\r\n"+strings.Repeat("reserve-with-timeout 0\r\n", batch-1)
	return func(l *ledger) {
		for {
			fmt.Fprint(c, reserve)
			var ids []string
			for range batch {
				if words, job := c.answer("RESERVED", "TIMED_OUT"); job != nil {
					l.noteArrival(job)
					ids = append(ids, words[1])
				}
			}
			for _, id := range ids {
				fmt.Fprintf(c, "delete %s\r\n", id)
			}
			for range ids {
				c.answer("DELETED")
			}
			l.noteAcks(len(ids))
		}
	}
}
