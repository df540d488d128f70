apiVersion: v2
name: thebes
description: Thebes, a message broker for durable queues that any NATS client connects to.  One node or a cluster.
type: application
version: 0.5.0
appVersion: 0.5.0
keywords: [nats, jetstream, messaging, queue]
