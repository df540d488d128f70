apiVersion: v2
name: thebes
description: Thebes, a message broker for durable queues that any NATS client connects to.  One node or a cluster.
type: application
version: 0.6.0-dev
appVersion: 0.6.0-dev
keywords: [nats, jetstream, messaging, queue]
