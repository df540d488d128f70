// SPDX-License-Identifier: Apache-2.0

// Calls memphis.go for the tests; memphis_sdks.py describes the commands.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	memphis "github.com/memphisdev/memphis.go"
)

type arguments struct {
	Command, User, Password, Token, Cert, Ca, Name, Retention, Storage string
	Schema, Group, ID, Key, Reason, Type, Path                         string
	CertKey                                                            string `json:"cert_key"`
	DlsStation                                                         string `json:"dls_station"`
	WindowMs                                                           int    `json:"window_ms"`
	WaitMs                                                             int    `json:"wait_ms"`
	AckMs                                                              int    `json:"ack_ms"`
	On, Port, Account, Value, Replicas, Partitions, Deliveries         int
	Start, Last, Partition, Batch, Ms                                  int
	Reconnect, Poison, Wait                                            bool
	Station                                                            any // a name, or a list of names
	Values                                                             []any
	Headers                                                            map[string]string
}

var things []any

func keep(thing any, err error) (any, error) {
	things = append(things, thing)
	return len(things) - 1, err
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func connect(a arguments) (any, error) {
	options := []memphis.Option{memphis.Port(a.Port), memphis.AccountId(a.Account), memphis.Password(a.Password), memphis.ConnectionToken(a.Token),
		memphis.Reconnect(a.Reconnect), memphis.ReconnectInterval(millis(100)), memphis.Timeout(20 * time.Second), memphis.Tls(a.Cert, a.CertKey, a.Ca)}
	return keep(memphis.Connect("127.0.0.1", a.User, options...))
}

func onConnection(c *memphis.Conn, a arguments) (any, error) {
	station, _ := a.Station.(string)
	switch a.Command {
	case "station":
		retention := map[string]memphis.RetentionType{"message_age_sec": memphis.MaxMessageAgeSeconds, "messages": memphis.Messages,
			"bytes": memphis.Bytes, "ack_based": memphis.AckBased}[a.Retention]
		storage := map[string]memphis.StorageType{"file": memphis.Disk, "memory": memphis.Memory}[a.Storage]
		return keep(c.CreateStation(a.Name, memphis.RetentionTypeOpt(retention), memphis.RetentionVal(a.Value), memphis.StorageTypeOpt(storage),
			memphis.Replicas(a.Replicas), memphis.IdempotencyWindow(millis(a.WindowMs)), memphis.SchemaName(a.Schema),
			memphis.SendPoisonMsgToDls(a.Poison), memphis.PartitionsNumber(a.Partitions), memphis.DlsStation(a.DlsStation)))
	case "producer":
		list, isList := a.Station.([]any)
		if !isList {
			return keep(c.CreateProducer(station, a.Name))
		}
		var names []string
		for _, name := range list {
			names = append(names, name.(string))
		}
		return keep(c.CreateProducer(names, a.Name))
	case "consumer":
		return keep(c.CreateConsumer(station, a.Name, memphis.ConsumerGroup(a.Group), memphis.MaxAckTime(millis(a.AckMs)),
			memphis.MaxMsgDeliveries(a.Deliveries), memphis.StartConsumeFromSequence(uint64(a.Start)), memphis.LastMessages(int64(a.Last)),
			memphis.BatchMaxWaitTime(millis(a.WaitMs))))
	case "schema":
		return nil, c.CreateSchema(a.Name, a.Type, a.Path)
	case "attach":
		return nil, c.EnforceSchema(a.Name, station)
	case "detach":
		return nil, c.DetachSchema(station)
	}
	c.Close()
	return nil, nil
}

func produce(p *memphis.Producer, a arguments) error {
	for _, value := range a.Values {
		var headers memphis.Headers
		headers.New()
		for key, text := range a.Headers {
			if err := headers.Add(key, text); err != nil {
				return err
			}
		}
		options := []memphis.ProduceOpt{memphis.MsgHeaders(headers), memphis.ProducerPartitionKey(a.Key), memphis.ProducerPartitionNumber(a.Partition)}
		if a.Wait {
			options = append(options, memphis.SyncProduce())
		}
		if a.ID != "" {
			options = append(options, memphis.MsgId(a.ID))
		}
		if text, isText := value.(string); isText {
			value = []byte(text)
		}
		if err := p.Produce(value, options...); err != nil {
			return err
		}
	}
	return nil
}

func fetch(c *memphis.Consumer, a arguments) (any, error) {
	batch, err := c.Fetch(a.Batch, false, memphis.ConsumerPartitionKey(a.Key), memphis.ConsumerPartitionNumber(a.Partition))
	messages := []any{}
	for _, m := range batch {
		handle, _ := keep(m, nil)
		messages = append(messages, map[string]any{"handle": handle, "text": string(m.Data()), "headers": m.GetHeaders()})
	}
	return messages, err
}

func onMessage(m *memphis.Msg, a arguments) (any, error) {
	switch a.Command {
	case "ack":
		return nil, m.Ack()
	case "nack":
		return nil, m.Nack()
	case "delay":
		return nil, m.Delay(millis(a.Ms))
	case "dead_letter":
		return nil, m.DeadLetter(a.Reason)
	}
	return m.DataDeserialized()
}

func run(a arguments) (any, error) {
	switch a.Command {
	case "connect":
		return connect(a)
	case "destroy":
		return nil, things[a.On].(interface {
			Destroy(...memphis.RequestOpt) error
		}).Destroy()
	case "produce":
		return nil, produce(things[a.On].(*memphis.Producer), a)
	case "fetch":
		return fetch(things[a.On].(*memphis.Consumer), a)
	}
	if m, isMessage := things[a.On].(*memphis.Msg); isMessage {
		return onMessage(m, a)
	}
	return onConnection(things[a.On].(*memphis.Conn), a)
}

func main() {
	for input := json.NewDecoder(os.Stdin); ; {
		var a arguments
		if input.Decode(&a) != nil {
			return
		}
		result, err := run(a)
		answer := map[string]any{"result": result}
		if err != nil {
			answer = map[string]any{"error": err.Error()}
		}
		text, _ := json.Marshal(answer)
		fmt.Printf("\nanswer %s\n", text)
	}
}
